package pool

// room.go moves load from a broken endpoint to those that have room for it. An endpoint that got more than it can
// carry would serve nobody.

import (
	"slices"
	"time"
)

// queueingLatency is the response time from which an endpoint may have a queue.
const queueingLatency = time.Second

// hasRoom reports whether e can take the requests of another endpoint: its latest result was no error and came
// within latencyMax, and at most a tenth of those in the window were failures.
func (e *endpoint) hasRoom(now time.Time, cfg *Breaker, latencyMax time.Duration) bool {
	if !e.isInService() || e.failureStreak.length > 0 || e.errorStreak.serverErrors > 0 || e.errorStreak.isLong() {
		return false
	}
	total, failed := e.breaker.window.sum(now, cfg.Window)
	isQuick := min(e.latency.latest, e.latency.decayedValue(now)) < latencyMax // an old sample loses its weight
	return isQuick && failed*10 <= total
}

// isBypassed reports whether e sends only server errors, and is not due to be tried again. The cause may be common
// to all endpoints. So the pause grows from zero after any of them has recovered, or the first would get all the
// load. Called with mu held.
func (p *Pool) isBypassed(now time.Time, e *endpoint) bool {
	if p.cfg.Breaker.Off || e.errorStreak.serverErrors < longServerErrorStreak {
		return false
	}
	pause := min(p.cfg.Breaker.Window, e.lastResponse.Sub(p.recoveredAt))
	return now.Sub(e.lastResponse) < pause
}

// pickAroundErrors picks from one tier by the policy, and may overwrite list. The share of a bypassed endpoint goes
// to those that have room. Called with mu held.
func (p *Pool) pickAroundErrors(now time.Time, hint Hint, list []*endpoint) *endpoint {
	picked := p.pickByPolicy(now, hint, list)
	if !p.isBypassed(now, picked) {
		return picked
	}
	list = slices.DeleteFunc(list, func(e *endpoint) bool { return !e.hasRoom(now, &p.cfg.Breaker, queueingLatency) })
	if len(list) == 0 {
		return picked
	}
	return p.pickByPolicy(now, hint, list)
}

// HasReplacement reports whether the lease's endpoint is out of service, and one outside hint.Avoid has room for its
// request. After a long wait, a response that needs a quarter of that time is quick enough.
func (l *Lease) HasReplacement(hint Hint, waited time.Duration) bool {
	p := l.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if l.endpoint.isInService() {
		return false
	}
	hint.StrictAvoid = true
	now := time.Now()
	list, _ := p.candidates(now, hint)
	latencyMax := max(queueingLatency, waited/4)
	return slices.ContainsFunc(list, func(e *endpoint) bool { return e.hasRoom(now, &p.cfg.Breaker, latencyMax) })
}
