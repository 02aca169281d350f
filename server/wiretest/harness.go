package wiretest

// harness.go holds the setup shared by the tests of all engines.

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"edgecdn/cache"
	"edgecdn/request/access"
	"edgecdn/request/message"
	"edgecdn/request/route"
	"edgecdn/server/gate"
)

// Timeout limits every wait for an expected event.
const Timeout = time.Minute

// Eventually polls ok until it returns true, and fails the test after Timeout.
func Eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(Timeout); !ok(); <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("%s: did not come to be", what)
		}
	}
}

// LogBuffer collects log output. It is safe for concurrent use.
type LogBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

// Write implements io.Writer.
func (l *LogBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

// String returns everything written so far.
func (l *LogBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// AlwaysMiss is a cache lookup that always misses.
func AlwaysMiss(*message.Request) (cache.Hit, bool) { return cache.Hit{}, false }

// Hooks returns gate hooks that route hosts to lookup and handler. Nil hosts match every host, a nil
// lookup always misses, and a nil handler responds with "made by the handler".
func Hooks(t testing.TB, hosts []route.Host, lookup func(*message.Request) (cache.Hit, bool), handler http.HandlerFunc) gate.Hooks {
	t.Helper()
	if hosts == nil {
		hosts = []route.Host{{Names: []string{"*"}, Origin: "o"}}
	}
	table, err := route.NewTable(hosts)
	if err != nil {
		t.Fatal(err)
	}
	if lookup == nil {
		lookup = AlwaysMiss
	}
	if handler == nil {
		handler = func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "made by the handler") }
	}
	return gate.Hooks{Match: table.Match, Access: access.New().Check, Lookup: lookup, Handler: handler}
}

// Gate returns a gate that writes its debug log to log. Its access log is off, unless hooks has a spool.
func Gate(t testing.TB, hooks gate.Hooks, limits gate.Limits, log io.Writer) *gate.Gate {
	t.Helper()
	accessLog := gate.AccessLog{Format: "off"}
	if hooks.LogSpool != nil {
		accessLog.Format = "json"
	}
	logger := slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	g, err := gate.New(hooks, limits, accessLog, logger)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// Certificate returns a self-signed certificate for edge.test, a.test and loopback, and a pool that
// trusts it. It is also valid in a synctest bubble, whose clock starts in 2000.
func Certificate(t testing.TB) (tls.Certificate, *x509.CertPool) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{"edge.test", "a.test", "localhost"},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotAfter: time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(leaf)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, roots
}
