package node

// recoveries.go remembers which failures of an endpoint later evidence has refuted. The pool does not forget them
// until this node's own request succeeds, and a node behind a shield may send none for days.

import (
	"context"
	"slices"
	"sync"
	"time"

	"edgecdn/origin/pool"
)

const (
	// recoveryDelay is how long no request to an endpoint must fail before indirect evidence shows that it works.
	recoveryDelay = 10 * time.Second
	// avoidanceMax is how long load balancing may keep requests from a failing endpoint while another works.
	avoidanceMax = time.Minute
	// shieldQueriesTimeout limits the queries about all origins together.
	shieldQueriesTimeout = 2 * time.Second
)

// recoveryMonitor holds the recoveries by origin and address. The zero value is ready.
type recoveryMonitor struct {
	mu       sync.Mutex
	byOrigin map[string]map[string]recovery
}

// recovery marks the first failures of a series as over.
type recovery struct {
	failures     int
	lastFailedAt time.Time
	relapsedAt   time.Time // the first later failure that was noticed
}

// originHealth returns a copy of an origin's state without the failures that are over.
func (n *node) originHealth(name string, s pool.State) pool.State {
	s.Endpoints = slices.Clone(s.Endpoints)
	peerFetchedSince := func(t time.Time) bool { return n.peers != nil && n.peers.FetchedSince(name, t) }
	n.recoveries.apply(name, s.Endpoints, peerFetchedSince)
	return s
}

// noticeRecoveries looks for recoveries while nobody asks for problems, and forgets removed origins. If an origin
// still seems down, it asks the shield, because this node may have only hits.
func (n *node) noticeRecoveries(ctx context.Context) {
	if n.state.currentPhase() == phaseStarting || n.dnsOnly {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, shieldQueriesTimeout)
	defer cancel()
	current := map[string]bool{}
	for name, p := range n.origin.Pools() {
		current[name] = true
		seemsDown := originPool.problems(name, n.originHealth(name, p.State())) != nil
		if o, ok := n.reloader.Current().Origins[name]; ok && seemsDown && o.Shield != "" && ctx.Err() == nil {
			n.recoveries.apply(name, p.State().Endpoints, func(t time.Time) bool { return n.view.ReachedSince(ctx, o.Shield, name, t) })
		}
	}
	n.recoveries.mu.Lock()
	defer n.recoveries.mu.Unlock()
	for name := range n.recoveries.byOrigin {
		if !current[name] {
			delete(n.recoveries.byOrigin, name)
		}
	}
}

// apply removes the refuted failures from the endpoints, and records new recoveries.
func (m *recoveryMonitor) apply(origin string, endpoints []pool.EndpointState, peerFetchedSince func(time.Time) bool) {
	recovered := slices.Clone(endpoints)
	forgetOldFailures(recovered, time.Now(), peerFetchedSince) // it may wait for other nodes
	m.mu.Lock()
	defer m.mu.Unlock()
	var kept map[string]recovery
	for i := range endpoints {
		e := &endpoints[i]
		r, isKnown := m.byOrigin[origin][e.Address]
		if recovered[i].InRow != e.InRow || recovered[i].Breaker != e.Breaker {
			r = recovery{failures: e.InRow, lastFailedAt: e.FailedAt}
		} else if !isKnown || !r.covers(e) {
			continue
		}
		r.removeFrom(e)
		if kept == nil {
			kept = map[string]recovery{}
		}
		kept[e.Address] = r
	}
	if kept == nil {
		delete(m.byOrigin, origin)
		return
	}
	if m.byOrigin == nil {
		m.byOrigin = map[string]map[string]recovery{}
	}
	m.byOrigin[origin] = kept
}

// covers reports whether e still counts the failures of r. A success or a reload starts a new series.
func (r *recovery) covers(e *pool.EndpointState) bool {
	return e.FailedAt.Equal(r.lastFailedAt) || (e.InRow > 0 && !e.FailingSince.After(r.lastFailedAt))
}

// removeFrom leaves in e only the failures after r.
func (r *recovery) removeFrom(e *pool.EndpointState) {
	if e.FailedAt.Equal(r.lastFailedAt) {
		e.InRow = 0
		e.Breaker = "closed"
		return
	}
	if r.relapsedAt.IsZero() {
		r.relapsedAt = e.FailedAt
	}
	e.InRow = max(e.InRow-r.failures, 0)
	e.FailingSince = r.relapsedAt
}

// forgetOldFailures clears the failed requests of endpoints that have worked since. A node that fetches through
// others sends no request that could show this. Another node's fetch does not tell which endpoint works, so it
// counts only if all seem to be down. A check that never failed proves nothing while the endpoint is avoided.
func forgetOldFailures(endpoints []pool.EndpointState, now time.Time, peerFetchedSince func(time.Time) bool) {
	allDown := !slices.ContainsFunc(endpoints, func(e pool.EndpointState) bool { why, _ := endpointFailure(&e); return why == "" })
	for i := range endpoints {
		e := &endpoints[i]
		avoided := !allDown && (now.Sub(e.FailedAt) < avoidanceMax || now.Before(e.OpenUntil))
		passedCheck := e.Probed && e.ProbeError == "" && e.ProbedAt.After(e.FailedAt) && (!avoided || e.Since.After(e.FailedAt))
		if now.Sub(e.FailedAt) >= recoveryDelay && (passedCheck || allDown && peerFetchedSince(e.FailedAt)) {
			e.InRow, e.Breaker = 0, "closed"
		}
	}
}
