package peer

import (
	"compress/gzip"
	"io"
	"net/http"
	"strings"
	"testing"
)

// The node that the client reached compresses its first response. Owners and shields send the original.
func TestFirstResponseIsCompressed(t *testing.T) {
	text := strings.Repeat("text ", 1000)
	s := newSite(t, "", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, text) }, "fra", "fra", "shield")
	owner, requester := s.owner("fra", path), s.nodes[0]
	if requester == owner {
		requester = s.nodes[1]
	}
	for _, n := range []*testNode{requester, owner, s.nodes[2]} {
		resp := n.sendRequest("GET", path, "Accept-Encoding: gzip")
		defer resp.Body.Close()
		if resp.Header.Get("Content-Encoding") != "gzip" {
			t.Fatalf("%s: not compressed (%s)", n.name, cacheStatusHeader(resp))
		}
		if body, err := io.ReadAll(must(gzip.NewReader(resp.Body))); err != nil || string(body) != text {
			t.Errorf("%s: %.40q, %v", n.name, body, err)
		}
		n.expectBody(text)
	}
	s.expectFetches(1)
}
