package wiretest

// harness.go is what the tests of all engines start with.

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

	"edgecdn/access"
	"edgecdn/cache"
	"edgecdn/message"
	"edgecdn/route"
	"edgecdn/server/gate"
)

// Patience bounds every wait for something that must happen.
const Timeout = time.Minute

// Eventually waits for a condition that nothing announces.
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

// LogBuffer keeps a log. It may be read while it is written to.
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

// String returns all of it.
func (l *LogBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// MissAll is a lookup that finds nothing.
func MissAll(*message.Request) (cache.Hit, bool) { return cache.Hit{}, false }

// Hooks returns hooks for hosts, all where there are none, before a lookup and a handler;
// nil is one that misses, and one that says "made by the handler".
func Hooks(t testing.TB, hosts []route.Host, lookup func(*message.Request) (cache.Hit, bool), handler http.HandlerFunc) gate.Hooks {
	t.Helper()
	if hosts == nil {
		hosts = []route.Host{{Names: []string{"*"}, Policy: route.Policy{Origin: "o"}}}
	}
	table, err := route.NewTable(hosts)
	if err != nil {
		t.Fatal(err)
	}
	if lookup == nil {
		lookup = MissAll
	}
	if handler == nil {
		handler = func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "made by the handler") }
	}
	return gate.Hooks{Match: table.Match, Access: access.New().Check, Lookup: lookup, Handler: handler}
}

// Gate returns a gate without an access log, which logs to log.
func Gate(t testing.TB, hooks gate.Hooks, limits gate.Limits, log io.Writer) *gate.Gate {
	t.Helper()
	g, err := gate.New(hooks, limits, gate.AccessLog{Format: "off"}, slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug})))
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// Certificate returns one that signs itself, for edge.test, a.test and loopback, and what
// trusts it. It is good in bubbles too, where it is the year 2000.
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
