package logsend

// deliver.go sends segments to one destination.

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// concurrentDeliveries lets a busy node keep up with a distant destination.
	concurrentDeliveries = 4
	deliveryTimeout      = 2 * time.Minute
	backoffMin           = time.Second
	backoffMax           = 30 * time.Second
)

// work has the two contexts of a sender. No request begins after ctx has ended, and none outlasts requests.
type work struct{ ctx, requests context.Context }

type destination struct {
	Destination
	stats     Stats
	collector collector
	wake      chan struct{}
	turn      chan struct{} // capacity 1; full while Run or Flush sends to the destination

	// Sender.mu guards these.
	trouble     Trouble
	pausedUntil time.Time // from Retry-After
}

// delivery is the state of a segment that a destination still needs.
type delivery struct {
	failures int
	rest     []span // the lines that a collector lacks; nil for all
	triedAt  uint64 // on the collector's clock: when the latest attempt ended, or the first began
}

// takeTurn waits until nothing else sends to the destination.
func (d *destination) takeTurn() (release func()) {
	d.turn <- struct{}{}
	return func() { <-d.turn }
}

func (s *Sender) serve(w work, d *destination) {
	defer d.takeTurn()()
	ctx := w.ctx
	backoff := backoffMin
	for ctx.Err() == nil {
		progressed, ok := s.deliverAll(w, d)
		if progressed {
			backoff = backoffMin
		}
		if ok {
			select {
			case <-ctx.Done():
			case <-d.wake:
			}
			continue
		}
		select {
		case <-ctx.Done():
		case <-time.After(max(backoff, s.pause(d))):
		}
		backoff = min(2*backoff, backoffMax)
	}
}

// pause returns how much longer a destination has asked to be left alone.
func (s *Sender) pause(d *destination) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Until(d.pausedUntil)
}

// deliverAll sends segments until none is left, which makes ok true, or until a whole round has failed.
// The first round has one segment, so that a destination that is down gets little.
func (s *Sender) deliverAll(w work, d *destination) (progressed, ok bool) {
	for count := 1; w.ctx.Err() == nil && s.pause(d) <= 0; count = concurrentDeliveries {
		segments := s.nextSegments(d, count)
		if len(segments) == 0 {
			return progressed, true
		}
		var round sync.WaitGroup
		var advanced atomic.Bool
		for _, g := range segments {
			round.Go(func() {
				if s.deliver(w, d, g) {
					advanced.Store(true)
				}
			})
		}
		round.Wait()
		if !advanced.Load() {
			break
		}
		progressed = true
	}
	return progressed, false
}

// nextSegments returns the oldest of the segments that have failed least, so that one cannot hold up the others.
func (s *Sender) nextSegments(d *destination, count int) []*segment {
	s.mu.Lock()
	defer s.mu.Unlock()
	var next []*segment
	for _, g := range s.segments {
		state, needed := g.deliveries[d.Origin]
		if !needed {
			continue
		}
		at := len(next)
		for at > 0 && next[at-1].deliveries[d.Origin].failures > state.failures {
			at--
		}
		next = slices.Insert(next, at, g)
		next = next[:min(len(next), count)]
	}
	return next
}

// deliver offers a segment once, and reports whether fewer of its lines are left.
func (s *Sender) deliver(w work, d *destination, g *segment) bool {
	c, err := s.read(g)
	r := result{err: err}
	switch {
	case err != nil || c.gzip == nil:
	case s.origins.IsBucket(d.Origin): // a bucket's 400 is about the key or the region, and never about the lines
		ctx, cancel := context.WithTimeout(w.requests, deliveryTimeout)
		defer cancel()
		r.err = s.origins.PutObject(ctx, d.Origin, g.objectName(), "application/gzip", c.gzip)
		r.hasTaken = r.err == nil
	default:
		a := attempt{work: w, to: d, origins: s.origins, name: g.objectName(), content: c, earlier: s.begin(d, g)}
		a.run()
		r, c = a.result, a.content
	}
	if r.dropped > 0 {
		d.stats.Refused.Add(r.dropped)
		s.log.Warn("lines of the access log are dropped", "origin", d.Origin, "lines", r.dropped, "err", r.dropAnswer)
	}
	wasStopped := w.ctx.Err() != nil && errors.Is(r.err, w.ctx.Err())
	if !wasStopped {
		s.recordTrouble(d, r)
	}
	if r.err != nil {
		return s.keep(d, g, r)
	}
	s.settle(g, d)
	if c.gzip != nil {
		d.stats.Delivered.Add(1)
	}
	if c.isDamaged {
		d.stats.Damaged.Add(1)
	}
	return true
}

// begin returns the state with which an attempt starts.
func (s *Sender) begin(d *destination, g *segment) delivery {
	s.mu.Lock()
	defer s.mu.Unlock()
	state := g.deliveries[d.Origin]
	if state.triedAt == 0 {
		state.triedAt = d.collector.now()
	}
	return state
}

// keep records the lines that an attempt has left, and reports whether they are fewer than before.
func (s *Sender) keep(d *destination, g *segment, r result) (advanced bool) {
	s.mu.Lock()
	state, needed := g.deliveries[d.Origin]
	if needed {
		state.failures++
		state.triedAt = d.collector.now()
		if r.rest != nil {
			state.rest = r.rest
		}
		g.deliveries[d.Origin] = state
	}
	s.mu.Unlock()
	advanced = r.hasTaken || r.dropped > 0
	if needed && advanced {
		s.saveRest(g, d, r.rest)
	}
	return advanced
}

// recordTrouble keeps the answers of an attempt for the operator, and logs the first of consecutive errors.
func (s *Sender) recordTrouble(d *destination, r result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := &d.trouble
	if r.dropped > 0 {
		t.LastDropAt = time.Now()
		t.LastDropAnswer = r.dropAnswer.Error()
	}
	switch {
	case r.hasTaken || !isRefusal(r.err):
		t.RefusingSince = time.Time{}
	case t.RefusingSince.IsZero() && !slices.ContainsFunc(r.rest, span.isSuspect):
		t.RefusingSince = time.Now()
	}
	if r.err == nil {
		t.LastError = ""
		return
	}
	d.stats.Failures.Add(1)
	if t.LastError == "" {
		s.log.Error("cannot deliver the access log", "origin", d.Origin, "err", r.err)
	}
	t.LastError = r.err.Error()
	if a, ok := errors.AsType[*answer](r.err); ok && a.retryAfter > 0 {
		d.pausedUntil = time.Now().Add(a.retryAfter)
	}
}
