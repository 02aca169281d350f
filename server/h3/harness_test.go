package h3

// harness_test.go runs the engine with a real gate and cache. Tests connect with quic-go's http3
// client, or write their own frames to raw QUIC streams.

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"
	"github.com/quic-go/quic-go/testutils/simnet"
	"go.uber.org/goleak"

	"edgecdn/cache"
	"edgecdn/cache/cachetest"
	"edgecdn/cache/store"
	"edgecdn/origin/proxy"
	"edgecdn/request/message"
	"edgecdn/request/route"
	"edgecdn/server/gate"
	"edgecdn/server/wiretest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testTimeout limits every wait for an expected event.
const testTimeout = 20 * time.Second

var eventually = wiretest.Eventually

// setup holds the options of a test server. Zero fields get defaults.
type setup struct {
	limits gate.Limits
	// handler serves the paths under /h/. The cache serves the rest.
	handler   http.HandlerFunc
	altSvc    string
	allow0RTT bool
	network   *network // nil means loopback
	routes    []route.Path
	// workers counts the noted requests for service workers.
	workers *atomic.Int64
}

// testServer is a running engine under test.
type testServer struct {
	*Engine
	t       testing.TB
	gate    *gate.Gate
	stats   Stats
	address *net.UDPAddr
	network *network
	roots   *x509.CertPool
	stop    func()
}

// network is a simulated network for a synctest bubble. Time advances only when all goroutines are
// blocked, so a slow machine causes no timeouts.
type network struct {
	router    simnet.PerfectRouter
	hostCount byte
	down      atomic.Bool // drops all packets
	tap       atomic.Pointer[wiretap]
}

func (n *network) AddNode(addr net.Addr, receiver simnet.PacketReceiver) {
	n.router.AddNode(addr, receiver)
}

func (n *network) SendPacket(p simnet.Packet) error {
	if n.down.Load() {
		return nil
	}
	if tap := n.tap.Load(); tap != nil && tap.intercept(p) {
		return nil
	}
	return n.router.SendPacket(p)
}

// runInSynctest runs f in a synctest bubble with a simulated network.
func runInSynctest(t *testing.T, f func(t *testing.T, n *network)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(t, new(network)) })
}

// open returns a socket on a new simulated host, and a function that closes it.
func (n *network) open(t testing.TB) (net.PacketConn, func()) {
	t.Helper()
	n.hostCount++
	link := simnet.Simnet{Router: n}
	c := link.NewEndpoint(&net.UDPAddr{IP: net.IPv4(192, 0, 2, n.hostCount), Port: 443}, simnet.NodeBiDiLinkSettings{Latency: time.Millisecond})
	return c, func() {
		_ = c.Close()
		_ = link.Close()
	}
}

// origin responds to /N with a cacheable body of N bytes.
func origin(r *http.Request) (*http.Response, error) {
	n, err := strconv.Atoi(strings.TrimPrefix(r.RequestURI, "/"))
	if err != nil {
		return nil, errors.New("no such thing")
	}
	header := http.Header{
		"Cache-Control": {"public, max-age=3600"}, "Content-Type": {"application/octet-stream"}, "Etag": {`"abcdefabcdef"`},
		"Date": {time.Now().UTC().Format(http.TimeFormat)}, "Last-Modified": {"Sun, 22 Nov 2026 17:00:00 GMT"},
		"Content-Length": {strconv.Itoa(n)},
	}
	return &http.Response{StatusCode: 200, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: header, ContentLength: int64(n), Body: io.NopCloser(bytes.NewReader(bodyOfSize(n))), Request: r}, nil
}

func bodyOfSize(n int) []byte { return bytes.Repeat([]byte("0123456789"), n/10+1)[:n] }

// newCache returns a real cache in front of origin, with the HTTP/3 encoder.
func newCache(t testing.TB) *cache.Cache {
	t.Helper()
	memory, err := store.Open(store.Config{Prepare: cache.Preparer([3]message.Encoder{2: Encode})}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = memory.Close() })
	return cache.New(cache.Config{Store: memory, Proxy: proxy.New(proxy.Config{Origin: cachetest.Origin(origin)})})
}

// newGate returns a gate in front of the cache and the test's handler.
func newGate(t testing.TB, o *setup) *gate.Gate {
	t.Helper()
	c := newCache(t)
	hooks := wiretest.Hooks(t, []route.Host{{Names: []string{"edge.test"}, Origin: "o", Routes: o.routes}}, c.Lookup, o.handler)
	hooks.NoteServiceWorker = func(string) { o.workers.Add(1) }
	handler := hooks.Handler
	hooks.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/h/") || r.URL.Path == "*" {
			handler.ServeHTTP(w, r)
			return
		}
		c.ServeHTTP(w, r)
	})
	return wiretest.Gate(t, hooks, o.limits, io.Discard)
}

// listen opens a QUIC listener on n, or on loopback if n is nil. It also returns a pool that trusts the
// certificate, and a function that closes the listener.
func listen(t testing.TB, n *network, config *quic.Config) (*quic.EarlyListener, *x509.CertPool, func()) {
	t.Helper()
	cert, roots := wiretest.Certificate(t)
	var udp net.PacketConn
	var err error
	closeUDP := func() {}
	if n != nil {
		udp, closeUDP = n.open(t)
	} else if udp, err = net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}); err != nil {
		t.Fatal(err)
	}
	transport := &quic.Transport{Conn: udp}
	ln, err := transport.ListenEarly(http3.ConfigureTLSConfig(&tls.Config{Certificates: []tls.Certificate{cert}}), config)
	if err != nil {
		t.Fatal(err)
	}
	return ln, roots, func() {
		_ = ln.Close()
		_ = transport.Close()
		_ = udp.Close()
		closeUDP()
	}
}

// quicConfig returns the kind of QUIC configuration that the engine is designed for.
func quicConfig(streams int, early bool) *quic.Config {
	return &quic.Config{
		Allow0RTT: early, MaxIncomingStreams: int64(streams), MaxIncomingUniStreams: 16,
		MaxStreamReceiveWindow: 1 << 20, MaxConnectionReceiveWindow: 4 << 20,
		MaxIdleTimeout: 30 * time.Second, KeepAlivePeriod: 15 * time.Second,
	}
}

// start starts a server that runs until the test ends.
func start(t testing.TB, o setup) *testServer {
	t.Helper()
	g := newGate(t, &o)
	e := &testServer{t: t, gate: g, network: o.network}
	ln, roots, stop := listen(t, o.network, quicConfig(g.Limits().Streams, o.allow0RTT))
	e.roots, e.address = roots, ln.Addr().(*net.UDPAddr)
	listener := &gate.Listener{Gate: g, Scheme: "https", Address: ln.Addr().String(), AltSvc: o.altSvc}
	e.Engine = New(listener, &e.stats)
	var conns sync.WaitGroup
	accepting := make(chan struct{})
	go func() {
		defer close(accepting)
		for {
			c, err := ln.Accept(context.Background())
			if err != nil {
				return
			}
			conns.Go(func() { e.ServeConn(c) })
		}
	}()
	e.stop = sync.OnceFunc(func() {
		g.Abort()
		stop()
		<-accepting
		conns.Wait()
		if n := g.Inflight(); n != 0 {
			t.Errorf("%d exchanges did not end", n)
		}
	})
	t.Cleanup(e.stop)
	return e
}

func (e *testServer) tls() *tls.Config {
	return &tls.Config{RootCAs: e.roots, ServerName: "edge.test", NextProtos: []string{"h3"}}
}

// dial returns a raw QUIC connection to the server.
func (e *testServer) dial(change ...func(*quic.Config)) *quic.Conn {
	e.t.Helper()
	config := &quic.Config{MaxIdleTimeout: testTimeout}
	for _, f := range change {
		f(config)
	}
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	dial := quic.DialAddr
	if e.network != nil {
		dial = e.dialSimulated
	}
	q, err := dial(ctx, e.address.String(), e.tls(), config)
	if err != nil {
		e.t.Fatal(err)
	}
	e.t.Cleanup(func() { _ = q.CloseWithError(codeNoError, "") })
	return q
}

// dialSimulated connects from a new host on the simulated network.
func (e *testServer) dialSimulated(ctx context.Context, _ string, tc *tls.Config, qc *quic.Config) (*quic.Conn, error) {
	udp, closeUDP := e.network.open(e.t)
	transport := &quic.Transport{Conn: udp}
	e.t.Cleanup(func() {
		_ = transport.Close()
		closeUDP()
	})
	return transport.Dial(ctx, e.address, tc, qc)
}

// client returns an HTTP client that uses quic-go's http3 transport.
func (e *testServer) client() *http.Client {
	return newClient(e.t, e.address, e.tls())
}

func newClient(t testing.TB, address *net.UDPAddr, config *tls.Config) *http.Client {
	tr := &http3.Transport{DisableCompression: true, TLSClientConfig: config,
		Dial: func(ctx context.Context, _ string, tc *tls.Config, qc *quic.Config) (*quic.Conn, error) {
			q, err := quic.DialAddrEarly(ctx, address.String(), tc, qc)
			if err == nil {
				// After a failed request, the transport forgets its connection without closing it.
				t.Cleanup(func() { _ = q.CloseWithError(0x100, "") })
			}
			return q, err
		}}
	t.Cleanup(func() { _ = tr.Close() })
	return &http.Client{Transport: tr, Timeout: testTimeout}
}

// get requests path and returns the response and its whole body.
func get(t testing.TB, c *http.Client, path string) (*http.Response, string) {
	t.Helper()
	resp, err := c.Get("https://edge.test" + path)
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return resp, readAll(t, resp)
}

func readAll(t testing.TB, resp *http.Response) string {
	t.Helper()
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatalf("%s: body: %v", resp.Request.URL.Path, err)
	}
	return string(body)
}

// wait receives a value from a channel, and fails the test after testTimeout.
func wait[T any](t testing.TB, from <-chan T) (got T) {
	t.Helper()
	select {
	case got = <-from:
	case <-time.After(testTimeout):
		t.Fatal("waited in vain")
	}
	return got
}

// insecureTLS skips verification, for clients whose server created its certificate in another process.
func insecureTLS() *tls.Config {
	return &tls.Config{InsecureSkipVerify: true, ServerName: "edge.test", NextProtos: []string{"h3"}}
}

// peerMaxSectionSize returns conn.peerMaxSectionSize of the server's only connection.
func (e *testServer) peerMaxSectionSize() (n uint64) {
	e.gate.Connections.Each(func(s gate.Conn) { n = s.(*conn).peerMaxSectionSize.Load() })
	return n
}

func (e *testServer) connections() int {
	return int(e.gate.Stats().ConnectionsOpen[message.HTTP3-1].Load())
}
