package pool

import (
	"fmt"
	"sync/atomic"
	"time"

	"edgecdn/internal/share"
)

// Stats holds counters since the pool was created. Every field may be read at any time.
type Stats struct {
	Picks             atomic.Uint64 `metric:"edge_origin_tries_total" help:"Attempts, including retries and hedged requests."`
	Unavailable       atomic.Uint64 // refused: no endpoint usable
	AllTried          atomic.Uint64 `metric:"edge_origin_all_tried_total" help:"Attempts that ignored endpoint health (breaker.open_share exceeded)."`
	Queued            atomic.Uint64 `metric:"edge_origin_queued_total" help:"Requests that were queued."`
	QueueFull         atomic.Uint64 // refused: the queue was full
	QueueTimeout      atomic.Uint64 // refused: waited too long
	BreakerOpened     atomic.Uint64 // transitions from closed to open
	BreakerClosed     atomic.Uint64
	TrialWaits        atomic.Uint64 // picks that waited for the trials of others
	Probes            atomic.Uint64
	ProbesFailed      atomic.Uint64
	WentUp, WentDown  atomic.Uint64 // state changes caused by health checks
	Resolutions       atomic.Uint64 // DNS results that were applied
	ResolutionsFailed atomic.Uint64
	EndpointsDropped  atomic.Uint64 // ignored because the pool had too many

	RankGranted, RankRefused [rankCount]atomic.Uint64 // how waits ended, with Config.Tickets

	SlotShares share.Stats // of Config.Concurrency
}

// Stats returns the pool's counters.
func (p *Pool) Stats() *Stats { return &p.stats }

// EndpointState is a snapshot of one endpoint.
type EndpointState struct {
	Address    string
	Weight     int
	Priority   int
	Discovered bool
	Up         bool
	Probed     bool
	ProbeError string // error of the last probe; "" if it passed
	ProbeFault Fault  // its cause
	ProbedAt   time.Time
	Since      time.Time
	Breaker    string
	OpenUntil  time.Time // zero unless the breaker is open
	Active     int
	Requests   uint64
	Failures   uint64
	InRow      int           // failures since the last success
	LastError  string        // error of the last failed request; "" if unknown
	LastFault  Fault         // its cause
	FailedAt   time.Time     // of that request
	Latency    time.Duration // peak EWMA at the last request; a failure counts as at least 1s
	Share      float64       // fraction of its weight in effect: below 1 in slow start, 0 while down or open

	// ResponseTime is the average wait for the header in the last few successful requests.
	ResponseTime time.Duration
	FailingSince time.Time // start of the failures in InRow; zero if there are none
	// MovesOneClient means that the endpoint refuses one client and serves others, so that client uses another.
	MovesOneClient bool
}

// State is a snapshot of a pool.
type State struct {
	Policy          string
	Endpoints       []EndpointState
	Active, Waiting int // requests
	Concurrency     int
	Resolved        time.Time // time of the last DNS lookup; zero if none
	NextResolution  time.Time
	ResolutionError string
	Tickets         bool
	WaitingByRank   [rankCount]int
	Overloaded      bool // the queue does not drain
	Slow            int  // GET and HEAD requests in flight that have had no response for SlowAfter
}

// SlowAfter is the wait for a response header after which a request counts in State.Slow.
const SlowAfter = 5 * time.Second

// State returns a snapshot of the pool.
func (p *Pool) State() State {
	s := p.limiter.state()
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	s.Policy, s.Resolved, s.NextResolution = p.cfg.Policy, p.lastLookup.at, p.lastLookup.next
	for since, count := range p.pendingReads {
		if now.Sub(p.created)-time.Duration(since)*time.Second >= SlowAfter {
			s.Slow += count
		}
	}
	if p.lastLookup.err != nil {
		s.ResolutionError = p.lastLookup.err.Error()
	}
	for _, e := range p.endpoints {
		if s.ResolutionError == "" {
			s.ResolutionError = e.name.hiddenFailure()
		}
		state := EndpointState{
			Address: e.address, Weight: *e.spec.Weight, Priority: e.spec.Priority, Discovered: e.discovered,
			Up: e.healthy, Probed: e.probed, ProbeError: e.probeErr, ProbedAt: e.probedAt, FailedAt: e.failedAt, Since: e.healthChangedAt,
			Breaker: e.breaker.state.String(), Active: e.inflight, Requests: e.picks, Failures: e.failures, InRow: e.failureStreak.length, LastError: errorText(e.lastErr),
			Latency: e.latency.value, Share: p.effectiveWeight(now, e) / max(float64(*e.spec.Weight), 1),
			ResponseTime: e.latency.typical,
			FailingSince: e.failureStreak.began, LastFault: e.lastFault, ProbeFault: e.probeFault,
			MovesOneClient: p.movesOneClient(now, e),
		}
		if e.breaker.state == breakerOpen {
			state.OpenUntil = e.breaker.openUntil
		}
		if !e.healthy || e.breaker.state == breakerOpen {
			state.Share = 0
		}
		s.Endpoints = append(s.Endpoints, state)
	}
	return s
}

// errorText returns the start of an error's message, which may quote an endpoint.
func errorText(err error) string {
	if err == nil {
		return ""
	}
	return fmt.Sprintf("%.200s", err)
}

// Health returns "up", "down" or "unprobed".
func (e *EndpointState) Health() string {
	switch {
	case !e.Probed:
		return "unprobed"
	case e.Up:
		return "up"
	}
	return "down"
}
