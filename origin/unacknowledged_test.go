package origin

import (
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/origin/pool"
)

// h2Machine is an h2c server that answers with its name, and can be cut off from the network.
type h2Machine struct {
	t       *testing.T
	address string

	mu      sync.Mutex
	sockets []syscall.Conn
}

func startH2Machine(t *testing.T, name string) *h2Machine {
	var config net.ListenConfig
	config.SetMultipathTCP(false) // such a socket would refuse a filter
	listener, err := config.Listen(t.Context(), "tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	m := &h2Machine{t: t, address: listener.Addr().String(), sockets: []syscall.Conn{listener.(*net.TCPListener)}}
	server := &http.Server{
		Handler:   http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, name) }),
		Protocols: new(http.Protocols),
		ConnState: func(c net.Conn, state http.ConnState) {
			if state == http.StateNew {
				m.mu.Lock()
				defer m.mu.Unlock()
				m.sockets = append(m.sockets, c.(*net.TCPConn))
			}
		},
	}
	server.Protocols.SetUnencryptedHTTP2(true)
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
	return m
}

// setReachable makes the machine's sockets accept or drop all packets.
func (m *h2Machine) setReachable(reachable bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	accept := unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}
	if reachable {
		accept.K = 1 << 30 // bytes of each packet
	}
	for _, socket := range m.sockets {
		raw, err := socket.SyscallConn()
		if err != nil {
			m.t.Fatal(err)
		}
		_ = raw.Control(func(fd uintptr) { // the socket may be closed
			filter := unix.SockFprog{Len: 1, Filter: &accept}
			err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &filter)
		})
		if err != nil {
			m.t.Fatal(err)
		}
	}
}

// cutOffOrigin is an origin whose primary a has an unacknowledged connection. Its standby is b.
type cutOffOrigin struct {
	*fixture
	a           *h2Machine
	contentType string
	pending     <-chan string // the answer to the request that is on that connection
}

func forEachCutOffOrigin(t *testing.T, test func(t *testing.T, o *cutOffOrigin, b *h2Machine)) {
	if testing.Short() {
		t.Skip("waits for TCP's timeouts")
	}
	t.Parallel()
	for contentType, protocol := range map[string]string{"text/plain": protocolH2, "application/grpc": ""} {
		t.Run(contentType, func(t *testing.T) {
			t.Parallel()
			a := startH2Machine(t, "a")
			b := startH2Machine(t, "b")
			cfg := Config{URL: "http://" + a.address, Protocol: protocol, DialTimeout: time.Second}
			cfg.Retries.Max = new(1)
			cfg.Pool.Breaker = pool.Breaker{Consecutive: 1, Open: 20 * time.Second}
			cfg.Pool.Endpoints = []pool.Endpoint{{Address: a.address}, {Address: b.address, Priority: 1}}
			o := &cutOffOrigin{fixture: newFixture(t, cfg), a: a, contentType: contentType}
			want(t, "before the loss", receive(t, "an answer", o.post()), "a")
			a.setReachable(false)
			o.pending = o.post()
			eventually(t, "TCP times out twice", o.hasUnacknowledgedConn)
			test(t, o, b)
		})
	}
}

func (o *cutOffOrigin) upstream() *upstream { return (*o.upstreams.Load())["o"] }

func (o *cutOffOrigin) hasUnacknowledgedConn() bool {
	e := o.upstream().endpoints.get(o.a.address)
	p := &e.h2.pool
	if e.tryH2C {
		p = &e.grpcClient.pool
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.conns, func(c *h2Conn) bool { return isUnacknowledged(c.tcp) })
}

// post starts a request that is never sent twice. The channel gets the response's body, or the error.
func (o *cutOffOrigin) post() <-chan string {
	r := o.request(o.t.Context(), http.MethodPost, "/", nil)
	r.Header.Set("Content-Type", o.contentType)
	answer := make(chan string, 1)
	go func() {
		resp, err := o.RoundTrip(r)
		if err != nil {
			answer <- err.Error()
			return
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body) // an error shows in the body
		answer <- string(body)
	}()
	return answer
}

func (o *cutOffOrigin) primaryBreaker() string { return o.upstream().pool.State().Endpoints[0].Breaker }

func TestRequestAvoidsUnacknowledgedConnection(t *testing.T) {
	forEachCutOffOrigin(t, func(t *testing.T, o *cutOffOrigin, _ *h2Machine) {
		want(t, "the first request", receive(t, "an answer", o.post()), "b")
		want(t, "the breaker before another endpoint had responded", o.primaryBreaker(), "closed")
		want(t, "the second request", receive(t, "an answer", o.post()), "b")
		want(t, "the breaker afterwards", o.primaryBreaker(), "open")
		o.a.setReachable(true)
		want(t, "the request on the connection", receive(t, "an answer", o.pending), "a")
	})
}

func TestRequestWithoutAnotherEndpointUsesUnacknowledgedConnection(t *testing.T) {
	forEachCutOffOrigin(t, func(t *testing.T, o *cutOffOrigin, b *h2Machine) {
		want(t, "with a standby", receive(t, "an answer", o.post()), "b")
		b.setReachable(false)
		p := o.upstream().pool
		lease, err := p.Pick(t.Context(), pool.Hint{Prefer: b.address, Avoid: []string{o.a.address}})
		if err != nil {
			t.Fatal(err)
		}
		lease.Observe(pool.Outcome{Kind: pool.NoConnection}) // ejects b
		lease.Done()
		answer := o.post()
		eventually(t, "the request is sent", func() bool {
			return o.stats().Active.Load() == 2 && o.stats().Waiting.Load() == 0
		})
		o.a.setReachable(true)
		want(t, "without a standby", receive(t, "an answer", answer), "a")
		want(t, "connections to a", o.upstream().endpoints.get(o.a.address).dialer.openConns.Load(), 1)
	})
}
