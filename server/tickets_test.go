package server

import (
	"context"
	"crypto/tls"
	"io"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quic-go/quic-go"
)

// The server selects the ML-KEM hybrid if the client offers it, and otherwise a curve that the client
// supports.
func TestPostQuantumKeyExchange(t *testing.T) {
	e := start(t, setup{})
	for _, test := range []struct {
		offered []tls.CurveID
		want    tls.CurveID
	}{
		{nil, tls.X25519MLKEM768}, // Go's defaults
		{[]tls.CurveID{tls.X25519, tls.X25519MLKEM768}, tls.X25519MLKEM768},
		{[]tls.CurveID{tls.X25519}, tls.X25519},
	} {
		config := e.clientTLSConfig("h2")
		config.CurvePreferences = test.offered
		c, err := tls.Dial("tcp", e.httpsAddr, config)
		if err != nil {
			t.Fatal(err)
		}
		if got := c.ConnectionState().CurveID; got != test.want {
			t.Errorf("TCP, offered %v: agreed on %v", test.offered, got)
		}
		_ = c.Close()

		config = e.clientTLSConfig("h3")
		config.CurvePreferences = test.offered
		q, err := quic.DialAddr(t.Context(), e.httpsAddr, config, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := q.ConnectionState().TLS.CurveID; got != test.want {
			t.Errorf("QUIC, offered %v: agreed on %v", test.offered, got)
		}
		_ = q.CloseWithError(0, "")
	}
}

// The server refuses every cipher suite that crypto/tls lists as insecure.
func TestInsecureSuitesAreRefused(t *testing.T) {
	config := Config{HTTPS: []string{"127.0.0.1:0"}, TLS: TLS{Certificates: []Certificate{writeCertificate(t, "rsa", true, "a.test")}}}
	e := start(t, setup{config: config})
	for _, suite := range tls.InsecureCipherSuites() {
		client := &tls.Config{ServerName: "a.test", InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{suite.ID}}
		if c, err := tls.Dial("tcp", e.httpsAddr, client); err == nil {
			_ = c.Close()
			t.Errorf("%s was agreed on", suite.Name)
		}
	}
}

// singleSessionCache is a client session cache that keeps only its first session.
type singleSessionCache struct {
	mu            sync.Mutex
	session       *tls.ClientSessionState
	sessionStored chan struct{}
}

func (o *singleSessionCache) Get(string) (*tls.ClientSessionState, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.session, o.session != nil
}

func (o *singleSessionCache) Put(_ string, s *tls.ClientSessionState) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.session == nil && s != nil {
		o.session = s
		close(o.sessionStored)
	}
}

// resumesSession performs two handshakes, calls between after the first, and reports whether the second
// resumed the session.
func resumesSession(t *testing.T, e *edge, overQUIC bool, between func()) bool {
	t.Helper()
	once := func(cache *singleSessionCache) bool {
		config := e.clientTLSConfig("h2")
		config.ClientSessionCache = cache
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		if overQUIC {
			config.NextProtos = []string{"h3"}
			c, err := quic.DialAddr(ctx, e.httpsAddr, config, nil)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = c.CloseWithError(0, "") }()
			<-c.HandshakeComplete()
			select {
			case <-cache.sessionStored:
			case <-ctx.Done():
				t.Fatal("no ticket came")
			}
			return c.ConnectionState().TLS.DidResume
		}
		c, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", e.httpsAddr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := io.WriteString(c, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00"); err != nil {
			t.Fatal(err)
		}
		_ = c.SetReadDeadline(time.Now().Add(testTimeout))
		if _, err := c.Read(make([]byte, 64)); err != nil { // reads SETTINGS, which follows the ticket
			t.Fatal(err)
		}
		return c.(*tls.Conn).ConnectionState().DidResume
	}
	cache := &singleSessionCache{sessionStored: make(chan struct{})}
	if once(cache) {
		t.Fatal("the first handshake was a resumption")
	}
	between()
	return once(cache)
}

func TestTicketKeysRotate(t *testing.T) {
	for _, test := range []struct {
		name string
		quic bool
	}{{"TCP", false}, {"QUIC", true}} {
		t.Run(test.name, func(t *testing.T) {
			e := start(t, setup{})
			rotate := func(n int) func() {
				return func() {
					for range n {
						e.rotateTicketKeys()
					}
				}
			}
			if !resumesSession(t, e, test.quic, func() {}) {
				t.Error("no resumption")
			}
			if !resumesSession(t, e, test.quic, rotate(maxTicketKeys-1)) {
				t.Error("a ticket of the oldest key that is kept was refused")
			}
			if resumesSession(t, e, test.quic, rotate(maxTicketKeys)) {
				t.Error("a ticket of a forgotten key was taken")
			}
			if !resumesSession(t, e, test.quic, func() {
				if err := e.Apply(e.liveConfig.Load().config); err != nil {
					t.Fatal(err)
				}
			}) {
				t.Error("a reload forgot the keys")
			}
		})
	}
}

// OpenSSL can resume TLS 1.2 sessions.
func TestTicketsWithOpenSSL(t *testing.T) {
	program, err := exec.LookPath("openssl")
	if err != nil {
		t.Skip("no openssl")
	}
	e := start(t, setup{})
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, program, "s_client", "-connect", e.httpsAddr, "-servername", "edge.test", "-tls1_2", "-reconnect").CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if fresh, reused := strings.Count(string(out), "\nNew, TLSv1.2"), strings.Count(string(out), "\nReused, TLSv1.2"); fresh != 1 || reused != 5 {
		t.Errorf("%d handshakes in full, %d resumed\n%s", fresh, reused, out)
	}
	waitFor(t, "resumptions are counted", func() bool { return e.Stats().TLS.Resumed.Load() == 5 })
}
