package gate

// lasting.go limits long-lived exchanges, such as WebSockets, and notifies them of a drain.

import (
	"context"
	"sync"
	"time"

	"edgecdn/pool"
	"edgecdn/relay"
)

// drainStep is the longest interval between the drain notifications of two WebSockets or event streams.
const drainStep = 10 * time.Millisecond

// lastingSet holds the open long-lived exchanges.
type lastingSet struct {
	mu         sync.Mutex
	open       map[*lasting]struct{}
	shares     pool.Shares // each client's use of limits.lasting
	draining   bool
	endCallsAt time.Time // when gRPC calls are ended; zero unless the node stops
}

// lasting is one long-lived exchange.
type lasting struct {
	kind   relay.Kind
	user   pool.User
	notify context.CancelFunc
	timer  *time.Timer // calls notify; guarded by lastingSet.mu
}

// BeginLasting implements message.Server.
func (x *Exchange) BeginLasting(kind relay.Kind) (drain context.Context, ok bool) {
	g := x.listener.Gate
	set, limits, user := &g.lasting, g.Limits(), x.user()
	set.mu.Lock()
	defer set.mu.Unlock()
	// A gRPC call may already have had side effects, so Decide checked its limit before it was sent.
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

// admitGRPCCall checks limits.lasting for a gRPC call before it is sent to the origin.
func (x *Exchange) admitGRPCCall() bool {
	g := x.listener.Gate
	g.lasting.mu.Lock()
	defer g.lasting.mu.Unlock()
	return g.admitLasting(x.user())
}

// admitLasting reports whether the client's share of limits.lasting allows another exchange, and counts
// a refusal if not. The caller must hold g.lasting.mu.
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

// Drain asks the clients of all connections and long-lived exchanges to reconnect elsewhere. stop means
// that the node is shutting down. WebSockets and event streams are notified one by one within half of
// limits.drain_timeout, so that their clients do not all reconnect at once.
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

// Resume undoes Drain for the connections and exchanges that have not been notified yet.
func (g *Gate) Resume() {
	g.Connections.Resume()
	g.lasting.mu.Lock()
	defer g.lasting.mu.Unlock()
	g.lasting.draining = false
	for l := range g.lasting.open {
		l.unschedule()
	}
}

// schedule notifies l of the drain after a delay. gRPC calls and tunnels ignore the delay, and are
// notified only shortly before a shutdown would abort them. A gRPC client learns of the drain from
// GOAWAY, and its calls may well finish by themselves.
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
