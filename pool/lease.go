package pool

// lease.go is one request under way to an endpoint. Its life:
//
//	Pick --> Observe (the header, or a failure) --> Observe (the body broke off) --> Done
//
// Observe may be left out (the caller gave up) and Done may not.

import (
	"slices"
	"sync/atomic"
	"time"
)

// Lease is a request that an endpoint was chosen for.
type Lease struct {
	pool     *Pool
	e        *endpoint
	tier     int
	user     User
	trial    bool // counted in the breaker's trials; under pool.mu
	forced   bool // its breaker is open, and all are tried
	observed bool // observed; under pool.mu
	done     atomic.Bool
	released atomic.Bool
	outages  outages // of the endpoint when it was chosen
}

// Address is the endpoint's host and port.
func (l *Lease) Address() string { return l.e.address }

// Tier is the endpoint's priority.
func (l *Lease) Tier() int { return l.tier }

// outages counts how often probes took an endpoint down, and how often its breaker opened.
type outages struct{ down, opened uint32 }

// LeaseState tells the holder of a long lease what has happened to its endpoint.
type LeaseState struct {
	Trial         bool // the breaker waits for the outcome of this lease
	Removed       bool // the endpoint has left the pool, or has weight 0
	WentDown      bool // by probes, since the lease began
	BreakerOpened bool // since the lease began
}

// State returns what has happened to the endpoint.
func (l *Lease) State() LeaseState {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	e := l.e
	if e.removed { // its address may have been added again
		if i := slices.IndexFunc(l.pool.endpoints, func(other *endpoint) bool { return other.address == e.address }); i >= 0 {
			again := l.pool.endpoints[i]
			return LeaseState{Removed: *again.spec.Weight == 0, WentDown: !again.up}
		}
	}
	return LeaseState{
		Trial: l.trial, Removed: e.removed || *e.spec.Weight == 0,
		WentDown: e.outages.down != l.outages.down, BreakerOpened: e.outages.opened != l.outages.opened,
	}
}

// Clone returns another lease on the same endpoint, even if the policy would not choose
// it now. l may have ended. The error is ErrQueueFull.
func (l *Lease) Clone() (*Lease, error) {
	p := l.pool
	if !p.limit.tryAcquire(l.user) {
		return nil, ErrQueueFull
	}
	p.stats.Picks.Add(1)
	p.mu.Lock()
	defer p.mu.Unlock()
	l.e.picks++
	l.e.inflight++
	return &Lease{pool: p, e: l.e, tier: l.tier, user: l.user, outages: l.outages}, nil
}

// Outcome is what became of a request.
type Outcome struct {
	// Latency until the response's header, or until the failure.
	Latency time.Duration
	// Failed says that the endpoint is to blame.
	Failed bool
	// Err is the failure, for operators. It may be nil.
	Err error
	// Connected says that the request was sent, so that the failure may be that of its
	// URL; Answered that something came back. Of a good answer both are true without
	// being said.
	Connected, Answered bool
	// Canceled says that the caller gave up: the endpoint is blamed for nothing,
	// but for having been slower than that.
	Canceled bool
}

// Observe tells how it goes: to the breaker, and to what is known of the
// endpoint's latency.
func (l *Lease) Observe(o Outcome) {
	p := l.pool
	p.mu.Lock()
	now := time.Now()
	e := l.e
	if !l.observed || o.Failed {
		e.latency.observe(now, o)
	}
	before := e.breaker.state
	if l.trial {
		e.breaker.trials--
	}
	if !o.Canceled {
		if o.Failed {
			e.failures++
			e.consecutiveFailures++
			e.lastErr = o.Err
		} else {
			e.consecutiveFailures = 0
		}
		if !l.observed || o.Failed {
			p.record(now, l, o)
		}
	}
	l.trial, l.observed = false, true
	after := e.breaker.state
	if before != breakerClosed && after == breakerClosed {
		e.recovered, e.generation = now, 0
	}
	if before != breakerOpen && after == breakerOpen {
		e.outages.opened++
	}
	p.mu.Unlock()
	if before != after {
		p.reportTransition(e, before, after)
	}
}

// Done ends the lease. It may be called more than once.
func (l *Lease) Done() {
	if l.done.Swap(true) {
		return
	}
	l.pool.mu.Lock()
	l.e.inflight--
	if l.trial {
		l.e.breaker.trials--
		l.trial = false
	}
	l.pool.mu.Unlock()
	l.ReleaseSlot()
}

// ReleaseSlot stops counting the lease in Config.Concurrency. It counts as load of its
// endpoint until Done.
func (l *Lease) ReleaseSlot() {
	if !l.released.Swap(true) {
		l.pool.limit.releaseSlot(l.user)
	}
}

// turned counts and logs what a breaker did.
func (p *Pool) reportTransition(e *endpoint, before, after breakerState) {
	switch {
	case after == breakerOpen && before == breakerClosed:
		p.stats.BreakerOpened.Add(1)
		p.log.Warn("pool: an endpoint is failing: circuit breaker opened", "endpoint", e.address)
	case after == breakerClosed:
		p.stats.BreakerClosed.Add(1)
		p.log.Info("pool: an endpoint has recovered: circuit breaker closed", "endpoint", e.address)
	}
}
