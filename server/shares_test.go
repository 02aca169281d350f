package server

import (
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/quic-go/http3"

	"edgecdn/request/route"
)

// startWithFullShare returns a server on which a.test has its share of the connections.
func startWithFullShare(t *testing.T, share int) *edge {
	e := start(t, setup{
		config: Config{Limits: Limits{Connections: share + share/16, SeveralOrigins: true}},
		hosts:  []route.Host{{Names: []string{"a.test"}, Origin: "a"}, {Names: []string{"b.test"}, Origin: "b"}},
	})
	for range share {
		if !isServed(t, dialFrom(t, "127.0.0.1", e.httpAddr)) {
			t.Fatal("a connection within the share was refused")
		}
	}
	return e
}

// visit requests a host on a new connection with a server name.
func visit(t *testing.T, c *client, serverName, host string) (*http.Response, error) {
	switch transport := c.Transport.(type) {
	case *http3.Transport:
		transport.TLSClientConfig.ServerName, transport.TLSClientConfig.InsecureSkipVerify = serverName, true
	case *http.Transport:
		if config := transport.TLSClientConfig; config != nil {
			config.ServerName, config.InsecureSkipVerify = serverName, true
		}
	}
	req := c.request(t, http.MethodGet, "/", nil)
	req.Host = host
	resp, err := c.Do(req)
	if err == nil {
		resp.Body.Close()
	}
	return resp, err
}

func TestSiteWithItsShareOfConnectionsIsRefused(t *testing.T) {
	for protocol := range 4 {
		e := startWithFullShare(t, 64)
		newClient := func() *client { return e.clients()[protocol] }
		c := newClient()
		awaitClose := func() {
			eventually(t, c.name+": the refused connection ends", func() bool { return e.gate.Connections.OpenCount() == 64 })
		}
		resp, err := visit(t, c, "a.test", "a.test")
		if err != nil || resp.StatusCode != http.StatusServiceUnavailable || resp.Header.Get("Retry-After") == "" {
			t.Fatalf("%s: got %v, %v; want 503 with Retry-After", c.name, resp, err)
		}
		awaitClose()
		if resp, err := visit(t, newClient(), "b.test", "b.test"); err != nil || resp.StatusCode != http.StatusOK {
			t.Errorf("%s: another site's visitor got %v, %v; want 200", c.name, resp, err)
		}
	}
}

// These clients stay open, and would take the connections that are kept for others.
func TestConnectionsBeyondTheShareLeaveWithoutTheirClients(t *testing.T) {
	const share = 320
	for _, tt := range []struct {
		name, request string
		lingering     int
	}{
		{"GET", "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n", 0},
		{"a purge", "PURGE / HTTP/1.1\r\nHost: a.test\r\n\r\n", 0},
		{"an upload", "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 9\r\n\r\n", 16},
	} {
		t.Run(tt.name, func(t *testing.T) {
			e := startWithFullShare(t, share)
			for range 30 {
				c := dialFrom(t, "127.0.0.1", e.httpAddr)
				io.WriteString(c, tt.request)
				if got, err := io.ReadAll(c); err != nil || !strings.Contains(string(got), "Connection: close") {
					t.Fatalf("got %q and %v, want a response and the end", got, err)
				}
				keepSending(t, c)
				eventually(t, "the room is free", func() bool { return e.gate.Connections.OpenCount() <= share+tt.lingering })
			}
		})
	}
}

// keepSending keeps a connection from ending by itself, if it lingers.
func keepSending(t *testing.T, c net.Conn) {
	go func() {
		for t.Context().Err() == nil {
			c.Write([]byte("a"))
			select {
			case <-t.Context().Done():
			case <-time.After(time.Second):
			}
		}
	}()
}
