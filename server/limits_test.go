package server

// limits_test.go checks that connections, handshakes and request bodies over their limits are refused
// at once and counted.

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"edgecdn/request/route"
	"edgecdn/server/gate"
)

// dialFrom connects from the given loopback address. All of 127.0.0.0/8 is local.
func dialFrom(t testing.TB, from, to string) net.Conn {
	t.Helper()
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}, Timeout: testTimeout}
	c, err := d.Dial("tcp", to)
	if errors.Is(err, syscall.ECONNRESET) { // the reset arrived before Dial returned
		c, _ = net.Pipe()
		_ = c.Close()
		return c
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(testTimeout))
	return c
}

// isServed sends a request and reports whether the response is a 200.
func isServed(t testing.TB, c net.Conn) bool {
	t.Helper()
	if _, err := io.WriteString(c, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n"); err != nil {
		return false
	}
	b := make([]byte, 12)
	if _, err := io.ReadFull(c, b); err != nil {
		if errors.Is(err, context.DeadlineExceeded) {
			t.Fatal("neither served nor refused")
		}
		return false
	}
	return string(b) == "HTTP/1.1 200"
}

func (e *edge) refusedCount(why gate.Refusal) uint64 {
	return e.Stats().Gate.ConnectionsRefused[why].Load()
}

func TestConnectionLimits(t *testing.T) {
	for _, test := range []struct {
		name        string
		limits      Limits
		open        []string // clients that stay connected
		refused, ok string   // further clients: over and within the limit
		why         gate.Refusal
	}{
		{"in all", Limits{Connections: 2}, []string{"127.0.0.1", "127.0.0.2"}, "127.1.0.1", "", gate.TooManyConnections},
		{"of an address", Limits{ConnectionsPerAddress: 2}, []string{"127.0.0.1", "127.0.0.1"}, "127.0.0.1", "127.0.0.2", gate.TooManyFromAddress},
		{"of a network", Limits{ConnectionsPerPrefix: 2}, []string{"127.0.0.1", "127.0.0.2"}, "127.0.0.3", "127.0.1.1", gate.TooManyFromPrefix},
		{"of a network of another size", Limits{ConnectionsPerPrefix: 2, PrefixIPv4: 16}, []string{"127.0.0.1", "127.0.9.2"}, "127.0.5.3", "127.1.0.1", gate.TooManyFromPrefix},
	} {
		t.Run(test.name, func(t *testing.T) {
			e := start(t, setup{config: Config{Limits: test.limits}})
			var open []net.Conn
			for _, from := range test.open {
				c := dialFrom(t, from, e.httpAddr)
				if !isServed(t, c) {
					t.Fatalf("%s is not served", from)
				}
				open = append(open, c)
			}
			if isServed(t, dialFrom(t, test.refused, e.httpAddr)) || e.refusedCount(test.why) != 1 {
				t.Errorf("one more was served, or not counted: %d", e.refusedCount(test.why))
			}
			if test.ok != "" && !isServed(t, dialFrom(t, test.ok, e.httpAddr)) {
				t.Errorf("%s is not served", test.ok)
			}
			if err := dialQUIC(t, e, test.refused); !isRefusal(err) || e.refusedCount(test.why) < 2 {
				t.Errorf("QUIC: %v, %d refused", err, e.refusedCount(test.why))
			}
			_ = open[0].Close()
			eventually(t, "a place is free again", func() bool { return isServed(t, dialFrom(t, test.refused, e.httpAddr)) })
		})
	}
}

// dialQUIC connects from an address and closes the connection.
func dialQUIC(t testing.TB, e *edge, from string) error {
	t.Helper()
	udp, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.ParseIP(from)})
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()
	tr := &quic.Transport{Conn: udp}
	defer tr.Close()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	to, _ := net.ResolveUDPAddr("udp", e.httpsAddr)
	config := e.clientTLSConfig("h3")
	config.ServerName = "127.0.0.1"
	c, err := tr.Dial(ctx, to, config, nil)
	if err == nil {
		_ = c.CloseWithError(0x100, "")
	}
	return err
}

func isRefusal(err error) bool {
	var refused *quic.TransportError
	return errors.As(err, &refused) && refused.ErrorCode == quic.ConnectionRefused
}

// Closed QUIC connections release their connection and handshake slots.
func TestQUICConnectionsAreReleased(t *testing.T) {
	e := start(t, setup{config: Config{Limits: Limits{Connections: 4}}})
	for range 20 {
		if err := dialQUIC(t, e, "127.0.0.1"); err != nil {
			t.Fatal(err)
		}
		e.waitNoConnections()
	}
	if n := e.Stats().Gate.HandshakesBusy.Load(); n != 0 {
		t.Errorf("%d handshakes are left", n)
	}
}

func TestHandshakeLimits(t *testing.T) {
	admitted := func(t *testing.T, e *edge, from string) bool {
		t.Helper()
		refusals := func() (n uint64) {
			counts := &e.Stats().Gate.ConnectionsRefused
			for i := range counts {
				n += counts[i].Load()
			}
			return n
		}
		busy, refused := e.Stats().Gate.HandshakesBusy.Load(), refusals()
		c := dialFrom(t, from, e.httpsAddr)
		_, _ = io.WriteString(c, "\x16\x03\x01") // an incomplete record header
		eventually(t, "it is let in or refused", func() bool {
			return e.Stats().Gate.HandshakesBusy.Load() > busy || refusals() > refused
		})
		return refusals() == refused
	}
	t.Run("under way", func(t *testing.T) {
		e := start(t, setup{config: Config{Limits: Limits{Handshakes: 8}}})
		for range 2 {
			if !admitted(t, e, "127.0.0.1") {
				t.Fatal("refused within the bound")
			}
		}
		if admitted(t, e, "127.0.0.1") || e.refusedCount(gate.TooManyHandshakes) != 1 {
			t.Error("a network has more than its share")
		}
		for _, from := range []string{"127.1.0.1", "127.2.0.1", "127.3.0.1"} {
			for range 2 {
				if !admitted(t, e, from) {
					t.Fatal("refused within the bound")
				}
			}
		}
		if admitted(t, e, "127.4.0.1") || e.refusedCount(gate.TooManyHandshakes) != 2 {
			t.Error("more than the bound")
		}
		if n := e.Stats().Gate.HandshakesBusy.Load(); n != 8 {
			t.Errorf("%d under way", n)
		}
	})
	t.Run("a second of a network", func(t *testing.T) {
		e := start(t, setup{config: Config{Limits: Limits{HandshakeRatePerPrefix: 3}}})
		for range 100 {
			if !admitted(t, e, "127.0.0.1") {
				break
			}
		}
		if e.refusedCount(gate.TooManyHandshakesPerSecondFromPrefix) != 1 {
			t.Error("never refused, or not counted")
		}
		if !admitted(t, e, "127.1.0.1") {
			t.Error("another network is refused too")
		}
	})
}

func TestBodyBytes(t *testing.T) {
	read := make(chan error, 16)
	e := start(t, setup{
		config: Config{Limits: Limits{BodyBytes: 1000}},
		hosts: []route.Host{{Names: []string{"*"}, Origin: "o", Routes: []route.Path{
			{Path: "/large/*", BodyBytes: 3000}, {Path: "/small", BodyBytes: 10},
		}}},
		handler: func(w http.ResponseWriter, r *http.Request) {
			_, err := io.Copy(io.Discard, r.Body)
			read <- err
			if err != nil {
				w.WriteHeader(http.StatusBadGateway)
				_, _ = io.WriteString(w, "the origin is to blame")
			}
		},
	})
	e.forEachProtocol(t, func(t *testing.T, c *client) {
		before := e.Stats().Gate.BodiesRefused.Load()
		for _, test := range []struct {
			path          string
			bytes, status int
		}{{"/", 1000, 200}, {"/", 1001, 413}, {"/large/a", 3000, 200}, {"/large/a", 3001, 413}, {"/small", 10, 200}, {"/small", 11, 413}} {
			for _, known := range []bool{true, false} {
				body := io.Reader(strings.NewReader(strings.Repeat("x", test.bytes)))
				if !known {
					body = struct{ io.Reader }{body}
				}
				resp, text := c.do(t, c.request(t, "POST", test.path, body))
				if resp.StatusCode != test.status || test.status == 413 && !strings.Contains(text, "longer than") {
					t.Errorf("%d bytes to %s, length known %v: %s, %q", test.bytes, test.path, known, resp.Status, text)
				}
				if !known || test.status == 200 {
					if err := <-read; (err != nil) != (test.status == 413) {
						t.Errorf("the handler read: %v", err)
					}
				}
			}
		}
		if n := e.Stats().Gate.BodiesRefused.Load() - before; n != 6 {
			t.Errorf("%d counted, want 6", n)
		}
	})
}
