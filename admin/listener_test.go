package admin

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"testing"
	"time"
)

// A client that fills the listener with idle or slow connections neither blocks health checks nor
// interrupts authenticated requests.
func TestIdleConnectionsDoNotBlockClients(t *testing.T) {
	n := &fakeNode{}
	s, token, _ := newTestServer(t, n)
	s.http.ReadHeaderTimeout = requestTimeout // keep silent connections from timing out
	if err := s.Listen(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	runErr := make(chan error, 1)
	go func() { runErr <- s.Run(ctx) }()
	defer func() {
		cancel()
		if err := <-runErr; err != nil {
			t.Error(err)
		}
	}()
	var held []net.Conn
	dial := func(text string) net.Conn {
		c, err := net.Dial("tcp", s.Addr())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		if _, err := c.Write([]byte(text)); err != nil {
			t.Fatal(err)
		}
		_ = c.SetReadDeadline(time.Now().Add(30 * time.Second))
		return c
	}
	// Start an authenticated request that stays in flight.
	active := dial("GET /debug/pprof/trace?seconds=60 HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nAuthorization: Bearer " + token + "\r\n\r\n")
	reader := bufio.NewReader(active)
	if line, err := reader.ReadString('\n'); err != nil || line != "HTTP/1.1 200 OK\r\n" {
		t.Fatalf("%q, %v", line, err)
	}
	first := dial("G")
	for i := range 2 * connectionsMax {
		held = append(held, dial([]string{"", "GET / HTTP/1.1\r\n"}[i%2]))
	}
	for range 3 {
		resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get("http://" + s.Addr() + "/healthz")
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
	}
	if _, err := first.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the oldest that asks nothing stays open: %v", err)
	}
	for _, c := range held { // otherwise shutdown waits for their requests
		_ = c.Close()
	}
	cancel() // the trace ends with the server
	if rest, err := io.ReadAll(reader); err != nil || !bytes.HasSuffix(rest, []byte("\r\n0\r\n\r\n")) {
		t.Errorf("the request under way was cut: %v", err)
	}
	if got := s.Stats().ConnectionsRefused.Load(); got < connectionsMax {
		t.Errorf("counted %d", got)
	}
}

func TestEvictsFromNetworkWithMostConnections(t *testing.T) {
	conn := func(l *limitListener, addr string) *trackedConn {
		return &trackedConn{listener: l, clientNetwork: clientNetwork(net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(addr), 1)))}
	}
	l := &limitListener{}
	quiet := conn(l, "192.0.2.1")
	l.add(quiet)
	for i := range connectionsMax - 1 { // all in the same /64
		if l.add(conn(l, fmt.Sprintf("2001:db8:1:2::%x", i+1))) != nil {
			t.Fatalf("no room for connection %d", i)
		}
	}
	for range 2 * connectionsMax {
		if closed := l.add(conn(l, "2001:db8:1:2:ffff::9")); closed == nil || closed == quiet {
			t.Fatal("not one of those who hold most was closed")
		}
	}
	for _, c := range l.conns {
		c.activeRequests = 1
	}
	if c := conn(l, "192.0.2.2"); l.add(c) != c {
		t.Error("a connection in use was closed for a new one")
	}
}
