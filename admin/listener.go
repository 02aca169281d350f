package admin

// listener.go limits the admin connections. At the limit it evicts unused ones, so that a client cannot
// lock others out by holding connections open.

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
)

// connectionsMax limits open connections. At the limit, a new connection replaces an unused one.
const connectionsMax = 256

type limitListener struct {
	net.Listener
	refusedConns *atomic.Uint64
	accepting    atomic.Bool // Accept may have a connection that is not yet in conns

	mu    sync.Mutex
	conns []*trackedConn // least recently used first
}

type trackedConn struct {
	net.Conn
	listener       *limitListener
	clientNetwork  netip.Addr
	activeRequests int // authenticated requests in flight; guarded by listener.mu
}

func (l *limitListener) Accept() (net.Conn, error) {
	l.accepting.Store(true)
	defer l.accepting.Store(false)
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &trackedConn{Conn: conn, listener: l, clientNetwork: clientNetwork(conn.RemoteAddr())}
		evicted := l.add(c)
		if evicted != nil {
			l.refusedConns.Add(1)
			_ = evicted.Conn.Close() // http.Server treats this like a client disconnect
		}
		if evicted != c {
			return c, nil
		}
	}
}

// add registers c. At the limit it returns the connection that the caller must close, which is c itself
// if all others are in use. Otherwise it returns nil.
func (l *limitListener) add(c *trackedConn) (evicted *trackedConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.conns) >= connectionsMax {
		if evicted = l.evictionCandidate(); evicted == nil {
			return c
		}
		l.remove(evicted)
	}
	l.conns = append(l.conns, c)
	return evicted
}

// evictionCandidate chooses among the connections with no authenticated request in flight. It returns
// the least recently used one from the network that has the most, or nil. l.mu must be held.
func (l *limitListener) evictionCandidate() (found *trackedConn) {
	count := map[netip.Addr]int{}
	for _, c := range l.conns {
		if c.activeRequests == 0 {
			count[c.clientNetwork]++
		}
	}
	for _, c := range l.conns {
		if c.activeRequests == 0 && (found == nil || count[c.clientNetwork] > count[found.clientNetwork]) {
			found = c
		}
	}
	return found
}

func (l *limitListener) remove(c *trackedConn) {
	if i := slices.Index(l.conns, c); i >= 0 {
		l.conns = slices.Delete(l.conns, i, i+1)
	}
}

func (c *trackedConn) Close() error {
	c.listener.mu.Lock()
	c.listener.remove(c)
	c.listener.mu.Unlock()
	return c.Conn.Close()
}

type connKey struct{}

// withConn stores c in the context. It is the server's ConnContext hook.
func withConn(ctx context.Context, c net.Conn) context.Context {
	if outer, ok := c.(*optionalTLSConn); ok {
		ctx, c = context.WithValue(ctx, tlsConnKey{}, outer), outer.Conn
	}
	return context.WithValue(ctx, connKey{}, c)
}

// markInUse protects the request's connection from eviction until done is called.
func markInUse(r *http.Request) (done func()) {
	c, ok := r.Context().Value(connKey{}).(*trackedConn)
	if !ok { // not accepted by a limitListener
		return func() {}
	}
	l := c.listener
	l.mu.Lock()
	defer l.mu.Unlock()
	c.activeRequests++
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		c.activeRequests--
		if i := slices.Index(l.conns, c); i >= 0 {
			l.conns = append(slices.Delete(l.conns, i, i+1), c)
		}
	}
}

// clientNetwork returns the key by which connections are grouped: the client's address or, for IPv6,
// its /64, because one host can use any address in it.
func clientNetwork(remote net.Addr) netip.Addr {
	tcp, ok := remote.(*net.TCPAddr)
	if !ok {
		return netip.Addr{}
	}
	addr := tcp.AddrPort().Addr().Unmap().WithZone("")
	if addr.Is6() && !addr.IsLoopback() {
		if p, err := addr.Prefix(64); err == nil {
			return p.Addr()
		}
	}
	return addr
}
