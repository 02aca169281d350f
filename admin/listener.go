package admin

// The listener bears few connections, and keeps room for those who are meant: who only
// holds connections open loses them to others.

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
)

// connectionsMax may be open; the one beyond takes the place of one that is not in use.
const connectionsMax = 256

type limitListener struct {
	net.Listener
	refused *atomic.Uint64

	mu   sync.Mutex
	open []*trackedConn // the longest unused first
}

type trackedConn struct {
	net.Conn
	listener *limitListener
	network  netip.Addr
	requests int // with a valid token; guarded by the listener's mu
}

func (l *limitListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &trackedConn{Conn: conn, listener: l, network: clientNetwork(conn.RemoteAddr())}
		evicted := l.add(c)
		if evicted != nil {
			l.refused.Add(1)
			_ = evicted.Conn.Close() // the server hears of it as of a client that leaves
		}
		if evicted != c {
			return c, nil
		}
	}
}

// add returns the connection that has no place any more, nil where there is room.
func (l *limitListener) add(c *trackedConn) (evicted *trackedConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.open) >= connectionsMax {
		if evicted = l.evictionCandidate(); evicted == nil {
			return c
		}
		l.remove(evicted)
	}
	l.open = append(l.open, c)
	return evicted
}

// unused returns the connection that can go: of those without a request of somebody who
// was let in, the oldest of the address that has most. Called with mu held.
func (l *limitListener) evictionCandidate() (found *trackedConn) {
	count := map[netip.Addr]int{}
	for _, c := range l.open {
		if c.requests == 0 {
			count[c.network]++
		}
	}
	for _, c := range l.open {
		if c.requests == 0 && (found == nil || count[c.network] > count[found.network]) {
			found = c
		}
	}
	return found
}

func (l *limitListener) remove(c *trackedConn) {
	if i := slices.Index(l.open, c); i >= 0 {
		l.open = slices.Delete(l.open, i, i+1)
	}
}

func (c *trackedConn) Close() error {
	c.listener.mu.Lock()
	c.listener.remove(c)
	c.listener.mu.Unlock()
	return c.Conn.Close()
}

type connKey struct{}

// withConn is http.Server.ConnContext.
func withConn(ctx context.Context, c net.Conn) context.Context {
	if outer, ok := c.(*optionalTLSConn); ok {
		ctx, c = context.WithValue(ctx, tlsConnKey{}, outer), outer.Conn
	}
	return context.WithValue(ctx, connKey{}, c)
}

// inUse keeps the request's connection until the function that it returns is called.
func markInUse(r *http.Request) (done func()) {
	c, ok := r.Context().Value(connKey{}).(*trackedConn)
	if !ok { // no connection of this listener
		return func() {}
	}
	l := c.listener
	l.mu.Lock()
	defer l.mu.Unlock()
	c.requests++
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		c.requests--
		if i := slices.Index(l.open, c); i >= 0 {
			l.open = append(slices.Delete(l.open, i, i+1), c)
		}
	}
}

// network counts the addresses of one IPv6 network as one: a host has a /64 to choose from.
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
