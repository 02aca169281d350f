package gate

// lasting.go bounds the lasting exchanges of a node and tells them of a drain.

import (
	"context"
	"sync"
	"time"

	"edgecdn/relay"
)

// drainStep is the longest pause between telling one socket or event stream and the next.
const drainStep = 10 * time.Millisecond

// lastingSet holds the open lasting exchanges.
type lastingSet struct {
	mu       sync.Mutex
	open     map[*lasting]struct{}
	draining bool
	endCalls time.Time // when gRPC calls are ended; zero unless the node stops
}

// lasting is one of them.
type lasting struct {
	kind  relay.Kind
	tell  context.CancelFunc
	timer *time.Timer // calls tell; guarded by the set's mu
}

// BeginLasting implements cache.Server.
func (x *Exchange) BeginLasting(kind relay.Kind) (drain context.Context, ok bool) {
	g := x.listener.Gate
	set, limits := &g.lasting, g.Limits()
	set.mu.Lock()
	defer set.mu.Unlock()
	// A gRPC call may have had its effect by now, so Decide has checked the limit for it.
	if kind != relay.GRPC && !g.admitLasting() {
		return nil, false
	}
	if limits.Lasting > 0 && x.slot {
		x.slot = false
		g.stats.HandlersBusy.Add(-1)
	}
	drain, tell := context.WithCancel(context.Background())
	x.lasting = &lasting{kind: kind, tell: tell}
	set.open[x.lasting] = struct{}{}
	g.stats.LastingOpen[kind-1].Add(1)
	g.stats.LastingBegun[kind-1].Add(1)
	switch {
	case !set.endCalls.IsZero():
		set.schedule(x.lasting, 0)
	case set.draining: // this client may have no other node: do not make it reconnect at once
		set.schedule(x.lasting, limits.DrainTimeout/2)
	}
	return drain, true
}

// admitLasting reports whether limits.lasting has room for one more, and counts a refusal.
func (g *Gate) admitLasting() bool {
	var open int64
	for i := range g.stats.LastingOpen {
		open += g.stats.LastingOpen[i].Load()
	}
	if most := g.Limits().Lasting; most > 0 && open >= int64(most) {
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
		set.endCalls = time.Now().Add(timeout * 3 / 4)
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
	case l.kind != relay.GRPC:
		l.timer = time.AfterFunc(delay, l.tell)
	case !set.endCalls.IsZero():
		l.timer = time.AfterFunc(time.Until(set.endCalls), l.tell)
	}
}

func (l *lasting) unschedule() {
	if l.timer != nil {
		l.timer.Stop()
	}
}
