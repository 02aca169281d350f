package cluster

// An in-memory network and helpers for tests in a synctest bubble.

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// memNetwork carries packets and connections between hosts in the same partition.
type memNetwork struct {
	mu              sync.Mutex
	hosts           map[netip.AddrPort]*host
	partitionByHost map[netip.Addr]int // partition of each host; traffic between partitions is dropped
	pipes           map[*pipe]struct{}
	deliverUDP      bool                // whether UDP packets are delivered
	dnsRecords      map[string][]string // DNS names and their addresses
}

func newMemNetwork() *memNetwork {
	return &memNetwork{hosts: make(map[netip.AddrPort]*host), partitionByHost: make(map[netip.Addr]int), pipes: make(map[*pipe]struct{}), deliverUDP: true, dnsRecords: make(map[string][]string)}
}

func (e *memNetwork) connected(a, b netip.Addr) bool {
	return e.partitionByHost[a] == e.partitionByHost[b]
}

// partition moves hosts to the given side. Connections between different sides silently drop data.
func (e *memNetwork) partition(side int, addresses ...string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, a := range addresses {
		e.partitionByHost[netip.MustParseAddr(a)] = side
	}
}

// host is a listener and a packet connection at one address.
type host struct {
	network *memNetwork
	addr    netip.AddrPort
	conns   chan net.Conn
	packets chan packet
	closed  chan struct{}
	once    sync.Once
}

type packet struct {
	data []byte
	from netip.AddrPort
}

func (e *memNetwork) listen(address string) (net.Listener, net.PacketConn, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	at := netip.MustParseAddrPort(address)
	if e.hosts[at] != nil {
		return nil, nil, fmt.Errorf("%s is taken", at)
	}
	h := &host{network: e, addr: at, conns: make(chan net.Conn, 16), packets: make(chan packet, 1024), closed: make(chan struct{})}
	e.hosts[at] = h
	return hostListener{h}, hostPacketConn{h}, nil
}

func (h *host) close() error {
	h.once.Do(func() {
		close(h.closed)
		h.network.mu.Lock()
		defer h.network.mu.Unlock()
		delete(h.network.hosts, h.addr)
		for len(h.conns) > 0 {
			(<-h.conns).Close()
		}
	})
	return nil
}

func (e *memNetwork) dial(ctx context.Context, from netip.Addr, to netip.AddrPort) (net.Conn, error) {
	e.mu.Lock()
	h := e.hosts[to]
	joined := e.connected(from, to.Addr())
	e.mu.Unlock()
	if !joined {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if h == nil {
		return nil, errors.New("connection refused")
	}
	a, b := bufferedPipe()
	near, far := &pipe{Conn: a, network: e, from: from, to: to.Addr()}, &pipe{Conn: b, network: e, from: to.Addr(), to: from}
	select {
	case h.conns <- far:
		select {
		case <-h.closed: // the host may have closed without accepting it
			far.Close()
		default:
		}
		return near, nil
	case <-h.closed:
	case <-ctx.Done():
	}
	near.Close()
	far.Close()
	return nil, errors.New("connection refused")
}

// setAddresses sets the addresses of a DNS name. Without any, the name does not resolve.
func (e *memNetwork) setAddresses(host string, addresses ...string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.dnsRecords[host] = addresses
}

func (e *memNetwork) lookup(_ context.Context, host string) (all []netip.Addr, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.dnsRecords[host]) == 0 {
		return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	for _, a := range e.dnsRecords[host] {
		all = append(all, netip.MustParseAddr(a))
	}
	return all, nil
}

// bufferedPipe is like net.Pipe, but buffers writes as a kernel does. TLS holds a lock while it writes,
// and time in a synctest bubble does not advance while a goroutine waits for a lock.
func bufferedPipe() (net.Conn, net.Conn) {
	a, nearA := net.Pipe()
	b, nearB := net.Pipe()
	carry := func(from, to net.Conn) {
		chunks := make(chan []byte, 64)
		go func() {
			defer close(chunks)
			for {
				buf := make([]byte, 64<<10)
				n, err := from.Read(buf)
				if err != nil {
					return
				}
				chunks <- buf[:n]
			}
		}()
		go func() {
			defer from.Close()
			defer to.Close()
			for b := range chunks {
				if _, err := to.Write(b); err != nil {
					from.Close()
				}
			}
		}()
	}
	carry(nearA, nearB)
	carry(nearB, nearA)
	return a, b
}

// pipe is a connection that discards writes while its ends are partitioned.
type pipe struct {
	net.Conn
	network  *memNetwork
	from, to netip.Addr
}

func (p *pipe) Write(b []byte) (int, error) {
	p.network.mu.Lock()
	joined := p.network.connected(p.from, p.to)
	p.network.mu.Unlock()
	if !joined {
		return len(b), nil
	}
	return p.Conn.Write(b)
}

func (p *pipe) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(p.to, 1))
}

type hostListener struct{ h *host }

func (l hostListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.h.conns:
		return c, nil
	case <-l.h.closed:
		return nil, net.ErrClosed
	}
}
func (l hostListener) Close() error   { return l.h.close() }
func (l hostListener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.h.addr) }

type hostPacketConn struct{ h *host }

func (p hostPacketConn) ReadFrom(b []byte) (int, net.Addr, error) {
	select {
	case got := <-p.h.packets:
		return copy(b, got.data), net.UDPAddrFromAddrPort(got.from), nil
	case <-p.h.closed:
		return 0, nil, net.ErrClosed
	}
}

func (p hostPacketConn) WriteTo(b []byte, to net.Addr) (int, error) {
	if len(b) > 1400+64 {
		return 0, fmt.Errorf("a packet of %d bytes", len(b))
	}
	e := p.h.network
	e.mu.Lock()
	defer e.mu.Unlock()
	at := addressOf(to)
	if h := e.hosts[at]; h != nil && e.deliverUDP && e.connected(p.h.addr.Addr(), at.Addr()) {
		select {
		case h.packets <- packet{append([]byte(nil), b...), p.h.addr}:
		default:
		}
	}
	return len(b), nil
}

func (p hostPacketConn) Close() error                     { return p.h.close() }
func (p hostPacketConn) LocalAddr() net.Addr              { return net.UDPAddrFromAddrPort(p.h.addr) }
func (p hostPacketConn) SetDeadline(time.Time) error      { return nil }
func (p hostPacketConn) SetReadDeadline(time.Time) error  { return nil }
func (p hostPacketConn) SetWriteDeadline(time.Time) error { return nil }

// testNode is a node under test.
type testNode struct {
	*Cluster
	cfg       Config
	logs      *logBuffer
	cancelRun context.CancelFunc
	done      chan struct{}
	err       error // the result of Run; valid after done is closed
}

// logBuffer collects log output. It is safe for concurrent use.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

const secretA, secretB = "a secret for tests, number one", "a secret for tests, number two"

// config returns the configuration of node i, counted from 1. Node 1 is the seed.
func config(t *testing.T, i int) Config {
	return Config{
		Name: string(rune('a' + i - 1)), Listen: fmt.Sprintf("10.0.0.%d:7946", i), Seeds: []string{"10.0.0.1"},
		Secrets: []string{secretA}, Site: "fra", Version: "test", Dir: t.TempDir(),
		Speaks: []Address{{IP: netip.IPv4Unspecified(), HTTP: 80, HTTPS: 443, H3: 443}},
	}.WithDefaults()
}

// startNode starts a node. prepare, if not nil, runs before Run and may add handlers.
func startNode(t *testing.T, e *memNetwork, cfg Config, hooks Hooks, prepare func(*Cluster)) *testNode {
	t.Helper()
	n := &testNode{cfg: cfg, logs: &logBuffer{}, done: make(chan struct{})}
	level := slog.LevelInfo
	if os.Getenv("EDGE_DEBUG") != "" {
		level = slog.LevelDebug
	}
	c, err := open(cfg, hooks, slog.New(slog.NewTextHandler(n.logs, &slog.HandlerOptions{Level: level})), e)
	if err != nil {
		t.Fatal(err)
	}
	n.Cluster = c
	if prepare != nil {
		prepare(c)
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.cancelRun = cancel
	go func() {
		defer close(n.done)
		if n.err = c.Run(ctx); n.err != nil && !errors.Is(n.err, ErrDuplicateName) {
			t.Errorf("%s: Run: %v", cfg.Name, n.err)
		}
	}()
	t.Cleanup(func() {
		n.stop()
		if t.Failed() {
			t.Logf("%s:\n%s", cfg.Name, n.logs)
		}
	})
	return n
}

// stop makes the node leave, and waits for Run to return. memberlist's goroutines linger until their
// deadlines.
func (n *testNode) stop() {
	n.cancelRun()
	<-n.done
}

// runInSynctest runs f in a synctest bubble.
func runInSynctest(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // memberlist's goroutines linger until their deadlines
		f(t)
	})
}

// stopAll stops the nodes concurrently.
func stopAll(nodes ...*testNode) {
	for _, n := range nodes {
		n.cancelRun()
	}
	for _, n := range nodes {
		<-n.done
	}
}

// waitFor polls until ok returns true, and returns the elapsed time. It fails the test after d.
func waitFor(t *testing.T, d time.Duration, what string, ok func() bool) time.Duration {
	t.Helper()
	began := time.Now()
	for !ok() {
		if time.Since(began) > d {
			t.Fatalf("not within %v: %s", d, what)
		}
		time.Sleep(50 * time.Millisecond)
	}
	return time.Since(began)
}

func (n *testNode) member(name string) Member {
	for _, m := range n.Members() {
		if m.Name == name {
			return m
		}
	}
	return Member{}
}

// allConnected reports whether every node has a stream to all the others.
func allConnected(nodes ...*testNode) bool {
	for _, n := range nodes {
		up := 0
		for _, m := range n.Members() {
			if m.StreamUp && m.Status == Alive {
				up++
			}
		}
		if up != len(nodes)-1 {
			return false
		}
	}
	return true
}
