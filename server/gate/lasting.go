package gate

// lasting.go bounds the lasting exchanges of a node and tells them of a drain.

import (
	"context"
	"sync"
	"time"

	"edgecdn/pool"
	"edgecdn/relay"
)

// drainStep is the longest pause between telling one socket or event stream and the next.
const drainStep = 10 * time.Millisecond

// lastingSet holds the open lasting exchanges.
type lastingSet struct {
	mu         sync.Mutex
	open       map[*lasting]struct{}
	shares     pool.Shares // of limits.lasting, by client
	draining   bool
	endCallsAt time.Time // when gRPC calls are ended; zero unless the node stops
}

// lasting is one of them.
type lasting struct {
	kind   relay.Kind
	user   pool.User
	notify context.CancelFunc
	timer  *time.Timer // calls tell; guarded by the set's mu
}

// BeginLasting implements message.Server.
func (x *Exchange) BeginLasting(kind relay.Kind) (drain context.Context, ok bool) {
	g := x.listener.Gate
	set, limits, user := &g.lasting, g.Limits(), x.user()
	set.mu.Lock()
	defer set.mu.Unlock()
	// A gRPC call may have had its effect by now, so Decide has checked the limit for it.
	if kind != relay.GRPC && !g.admitLasting(user) {
		return nil, false
	}
	if limits.Lasting > 0 && x.holdsSlot {
		x.holdsSlot = false
		g.stats.HandlersBusy.Add(-1)
	}
	drain, notify := context.WithCancel(context.Background())
	x.lasting = &lasting{kind: kind, user: user, notify: notify}
	set.shares.Take(user)
	set.open[x.lasting] = struct{}{}
	g.stats.LastingOpen[kind-1].Add(1)
	g.stats.LastingBegun[kind-1].Add(1)
	switch {
	case !set.endCallsAt.IsZero():
		set.schedule(x.lasting, 0)
	case set.draining: // this client may have no other node: do not make it reconnect at once
		set.schedule(x.lasting, limits.DrainTimeout/2)
	}
	return drain, true
}

func (x *Exchange) user() pool.User {
	return pool.User{Client: pool.ClientHash(x.Request.Client.Addr())}
}

// admitCall checks limits.lasting for a gRPC call before it is sent.
func (x *Exchange) admitGRPCCall() bool {
	g := x.listener.Gate
	g.lasting.mu.Lock()
	defer g.lasting.mu.Unlock()
	return g.admitLasting(x.user())
}

// admitLasting reports whether a client's share of limits.lasting has room for one more, and
// counts a refusal. It is called with the set's mu held.
func (g *Gate) admitLasting(user pool.User) bool {
	if limit := g.Limits().Lasting; limit > 0 && !g.lasting.shares.Allows(user, limit) {
		g.stats.LastingRefused.Add(1)
		return false
	}
	return true
}

func (g *Gate) endLasting(l *lasting) {
	g.lasting.mu.Lock()
	defer g.lasting.mu.Unlock()
	l.unschedule()
	delete(g.lasting.open, l)
	g.lasting.shares.Release(l.user)
	g.stats.LastingOpen[l.kind-1].Add(-1)
}

// Drain tells connections and lasting exchanges to go elsewhere; stop says that the node
// stops. Sockets and event streams are told one by one within half of limits.drain_timeout,
// so that their clients do not all reconnect at once.
func (g *Gate) Drain(stop bool) {
	g.Connections.Drain(stop)
	set, timeout := &g.lasting, g.Limits().DrainTimeout
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.draining = true; stop {
		set.endCallsAt = time.Now().Add(timeout * 3 / 4)
	}
	step := min(drainStep, timeout/2/time.Duration(len(set.open)+1))
	var delay time.Duration
	for l := range set.open {
		delay += step
		set.schedule(l, delay)
	}
}

// Resume takes Drain back for those that have not been told.
func (g *Gate) Resume() {
	g.Connections.Resume()
	g.lasting.mu.Lock()
	defer g.lasting.mu.Unlock()
	g.lasting.draining = false
	for l := range g.lasting.open {
		l.unschedule()
	}
}

// schedule has l told after a delay. A gRPC client learns of the drain by GOAWAY, and its
// calls may well end by themselves: they are ended only shortly before they would be cut.
func (set *lastingSet) schedule(l *lasting, delay time.Duration) {
	l.unschedule()
	switch {
	case l.kind != relay.GRPC && l.kind != relay.Tunnel: // a tunnel cannot be ended cleanly
		l.timer = time.AfterFunc(delay, l.notify)
	case !set.endCallsAt.IsZero():
		l.timer = time.AfterFunc(time.Until(set.endCallsAt), l.notify)
	}
}

func (l *lasting) unschedule() {
	if l.timer != nil {
		l.timer.Stop()
	}
}
