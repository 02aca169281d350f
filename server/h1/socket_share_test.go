package h1

import (
	"errors"
	"io"
	"net/http"
	"syscall"
	"testing"

	"edgecdn/server/gate"
)

// A sendfile that waits for a disk holds the socket, as this test does.
func TestAbortForAShareDoesNotWaitForTheSocket(t *testing.T) {
	e := start(t, setup{handler: func(http.ResponseWriter, *http.Request) {}})
	client := e.dial()
	client.get("/")
	var c *conn
	e.gate.Connections.Each(func(open gate.Conn) { c = open.(*conn) })
	_ = c.socket.Control(func(uintptr) {
		shareAborter{c}.Abort()
		if _, err := io.ReadAll(client); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("the client got %v, want a reset", err)
		}
	})
}
