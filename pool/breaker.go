package pool

// breaker.go is the circuit breaker of one endpoint:
//
//	closed --consecutive failures, or failure ratio-> open --time--> half-open
//	   ^                                               ^  (longer each time) |
//	   |                                               +----a trial fails----+
//	   +--------------------------trials succeed-----------------------------+
//
// A library would not fit: the breaker shares the pool's lock, and endpoint selection needs to know how
// many breakers are open and which are due for a trial.

import (
	"math/rand/v2"
	"time"
)

type breakerState uint8

const (
	breakerClosed breakerState = iota
	breakerOpen
	breakerHalfOpen
)

// breakerNames are the states' names in snapshots and metrics.
var breakerNames = [...]string{"closed", "open", "half-open"}

func (s breakerState) String() string { return breakerNames[s] }

// breaker is guarded by its pool's lock. The zero value is closed.
type breaker struct {
	state         breakerState
	streak        int       // consecutive failures while closed
	window        window    // recent outcomes while closed
	until         time.Time // while open: earliest time of the first trial
	openCount     int       // times opened since it was last closed
	trials        int       // trial requests in flight
	passed        int       // trials that succeeded
	wasLastUsable bool      // opened on the last usable endpoint; the first response closes it
}

// trialDue reports whether a trial request may start now.
func (b *breaker) trialDue(now time.Time, cfg *Breaker) bool {
	switch b.state {
	case breakerOpen:
		return !now.Before(b.until) && b.trials < cfg.Trials
	case breakerHalfOpen:
		return b.trials < cfg.Trials
	}
	return false
}

// startTrial counts a new trial request. The caller must have checked that one is allowed.
func (b *breaker) startTrial() {
	if b.state == breakerOpen {
		b.state, b.passed = breakerHalfOpen, 0
	}
	b.trials++
}

// observe updates the breaker with the outcome of a request. trial marks a request that was admitted
// after the breaker opened; while it is not closed, all other outcomes are ignored.
func (b *breaker) observe(now time.Time, failed, trial bool, cfg *Breaker) {
	if cfg.Off {
		*b = breaker{trials: b.trials}
		return
	}
	switch b.state {
	case breakerClosed:
		if !failed {
			b.window.add(now, cfg.Window, false)
			b.streak = 0
			return
		}
		b.countFailure(now, cfg)
		if b.streak >= cfg.Consecutive || b.atRatio(now, cfg) {
			b.open(now, cfg)
		}
	default:
		switch {
		case !trial: // the request began before the breaker opened
		case !failed:
			if b.passed++; b.passed >= cfg.Trials {
				*b = breaker{trials: b.trials}
			}
		case b.state == breakerHalfOpen:
			b.open(now, cfg)
		default: // a forced request failed while the breaker is open
			b.passed = 0
		}
	}
}

// countFailure counts a failure if the breaker is closed, without opening it.
func (b *breaker) countFailure(now time.Time, cfg *Breaker) {
	if b.state == breakerClosed {
		b.window.add(now, cfg.Window, true)
		b.streak++
	}
}

// atRatio reports whether the failure ratio in the window has reached the threshold for opening.
func (b *breaker) atRatio(now time.Time, cfg *Breaker) bool {
	total, bad := b.window.sum(now, cfg.Window)
	return total >= cfg.Requests && bad*100 >= total*cfg.Ratio
}

// failing reports whether the last request failed or the failure ratio has reached its threshold.
func (b *breaker) failing(now time.Time, c *Breaker) bool { return b.streak > 0 || b.atRatio(now, c) }

// open opens the breaker. The duration doubles each time, and has jitter so that nodes and endpoints do
// not retry together.
func (b *breaker) open(now time.Time, cfg *Breaker) {
	d := cfg.Open
	for range b.openCount {
		if d *= 2; d >= cfg.OpenMax {
			d = cfg.OpenMax
			break
		}
	}
	b.state, b.streak, b.passed, b.window, b.wasLastUsable = breakerOpen, 0, 0, window{}, false
	b.openCount = min(b.openCount+1, 32)
	b.until = now.Add(jitter(d))
}

// jitter returns a random duration within 20 % of d.
func jitter(d time.Duration) time.Duration {
	return d*4/5 + rand.N(d*2/5+1)
}

// window counts outcomes in a sliding window of ten time buckets.
type window struct {
	buckets [10]struct{ total, failed int }
	newest  int64 // number of the newest bucket, counted from the Unix epoch
}

// advance clears the buckets that have left the window and returns the current bucket's number.
func (w *window) advance(now time.Time, length time.Duration) int64 {
	n := now.UnixNano() / max(int64(length)/int64(len(w.buckets)), 1)
	if n-w.newest >= int64(len(w.buckets)) {
		*w = window{newest: n}
	}
	for ; w.newest < n; w.newest++ {
		w.buckets[(w.newest+1)%int64(len(w.buckets))] = struct{ total, failed int }{}
	}
	return n
}

func (w *window) add(now time.Time, length time.Duration, failed bool) {
	s := &w.buckets[w.advance(now, length)%int64(len(w.buckets))]
	s.total++
	if failed {
		s.failed++
	}
}

func (w *window) sum(now time.Time, length time.Duration) (total, failed int) {
	w.advance(now, length)
	for _, s := range w.buckets {
		total += s.total
		failed += s.failed
	}
	return total, failed
}
