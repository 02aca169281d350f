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

type boundListener struct {
	net.Listener
	refused *atomic.Uint64

	mu   sync.Mutex
	open []*boundConn // the longest unused first
}

type boundConn struct {
	net.Conn
	listener *boundListener
	from     netip.Addr
	requests int // with a valid token; guarded by the listener's mu
}

func (l *boundListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &boundConn{Conn: conn, listener: l, from: network(conn.RemoteAddr())}
		closed := l.add(c)
		if closed != nil {
			l.refused.Add(1)
			_ = closed.Conn.Close() // the server hears of it as of a client that leaves
		}
		if closed != c {
			return c, nil
		}
	}
}

// add returns the connection that has no place any more, nil where there is room.
func (l *boundListener) add(c *boundConn) (closed *boundConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.open) >= connectionsMax {
		if closed = l.unused(); closed == nil {
			return c
		}
		l.remove(closed)
	}
	l.open = append(l.open, c)
	return closed
}

// unused returns the connection that can go: of those without a request of somebody who
// was let in, the oldest of the address that has most. Called with mu held.
func (l *boundListener) unused() (found *boundConn) {
	count := map[netip.Addr]int{}
	for _, c := range l.open {
		if c.requests == 0 {
			count[c.from]++
		}
	}
	for _, c := range l.open {
		if c.requests == 0 && (found == nil || count[c.from] > count[found.from]) {
			found = c
		}
	}
	return found
}

func (l *boundListener) remove(c *boundConn) {
	if i := slices.Index(l.open, c); i >= 0 {
		l.open = slices.Delete(l.open, i, i+1)
	}
}

func (c *boundConn) Close() error {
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
func inUse(r *http.Request) (done func()) {
	c, ok := r.Context().Value(connKey{}).(*boundConn)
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
func network(at net.Addr) netip.Addr {
	tcp, ok := at.(*net.TCPAddr)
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
