package server

import (
	"fmt"
	"net/http"
	"testing"

	"edgecdn/request/message"
)

// An NTLM login belongs to the number, so a connection must keep it and share it with no other.
func TestEachConnectionHasItsOwnNumber(t *testing.T) {
	e := start(t, setup{handler: func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, message.FromContext(r.Context()).Conn)
	}})
	owners := map[string]string{"0": "the node's own requests"}
	for _, c := range append(e.clients(), e.clients()...) {
		_, first := c.get(t, "/")
		if _, second := c.get(t, "/"); second != first {
			t.Errorf("%s: numbers %s and %s, want one for the connection", c.name, first, second)
		}
		if other, ok := owners[first]; ok {
			t.Errorf("%s: number %s is also that of %s, want a new one", c.name, first, other)
		}
		owners[first] = c.name
	}
}
