package cache

// slice_source.go reads consecutive slices from one response, so that a download needs only one origin
// request: each request costs a round trip, links expire, and some origins limit requests. A body has a
// source for each position at which clients read it.
//
// A source is busy while a fill reads a slice from it, then idle until the next slice's fill takes it.
// It is closed at its end, when no client is approaching it, or after sourceIdleTimeout.

import (
	"context"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/message"
)

const (
	// sourceMemory is the machine's memory per open source. A source buffers up to a receive window.
	sourceMemory = 16 << 20
	// sourceAhead is how many slices ahead of a source a fill may be and still wait for that source.
	sourceAhead = rangeAheadMax / sliceBytes
	// The idle timeouts of a source with and without clients.
	sourceIdleTimeout   = time.Minute
	sourceUnusedTimeout = 2 * time.Second
)

// sourceLimit returns the limit of open sources on a machine with the given memory.
func sourceLimit(memory int64) int { return int(min(max(memory/sourceMemory, 32), 4096)) }

// source is an open response that supplies consecutive slices.
type source struct {
	salt   string // the manifest's salt
	body   io.ReadCloser
	cancel context.CancelFunc // ends the request
	first  int64              // the first slice
	end    int64              // the offset at which body ends
	level  message.Level      // level of the request to the peer that sends body, or fromOrigin

	// sources.mu guards the fields below.
	listed    bool
	next      int64 // the slice being read, or to be read next
	busy      bool
	waiting   []int64       // slices that fills wait for
	changed   chan struct{} // see wake; stays closed once the source is removed
	idle      *time.Timer
	idleSince time.Time
}

// fromOrigin is the level of a source that does not depend on another node.
const fromOrigin = message.LevelClient

func (s *source) close() {
	_ = s.body.Close()
	s.cancel()
}

// wake makes the waiting fills check s again. The caller holds sources.mu.
func (s *source) wake() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// position is the slice that a client is reading.
type position struct{ atomic.Int64 }

// approaches reports whether the client is at or before the source's next slice, and at most
// sourceAhead slices before its first. The caller holds sources.mu.
func (p *position) approaches(s *source) bool {
	at := p.Load()
	return s.first-sourceAhead <= at && at <= s.next
}

// sources holds the open sources and the clients of each body, by salt.
type sources struct {
	limit   int
	refused *atomic.Uint64 // counts the sources refused at the limit

	mu      sync.Mutex
	count   int
	open    map[string][]*source
	readers map[string]map[*position]bool
}

// hasCapacity reports whether another source may stay open, and counts a refusal if not.
func (o *sources) hasCapacity() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.hasCapacityLocked()
}

func (o *sources) hasCapacityLocked() bool {
	if o.count >= o.limit {
		o.refused.Add(1)
	}
	return o.count < o.limit
}

// add lists s, which the caller is reading, so that other fills can read its later slices. It does
// nothing if s has only one slice or the limit is reached.
func (o *sources) add(s *source) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if s.end <= (s.first+1)*sliceBytes || !o.hasCapacityLocked() {
		return
	}
	if o.open == nil {
		o.open = map[string][]*source{}
	}
	s.listed, s.busy, s.next, s.changed = true, true, s.first, make(chan struct{})
	o.open[s.salt] = append(o.open[s.salt], s)
	o.count++
}

// nearest returns the source that is closest before a slice, or nil. The caller holds mu.
//
// A fill uses another node's source only if it would fetch at that level itself. Otherwise two nodes
// that disagree about the owner could wait for each other.
func (o *sources) nearest(salt string, number int64, level message.Level) (best *source) {
	for _, s := range o.open[salt] {
		reaches := s.next <= number && number <= s.next+sourceAhead && number*sliceBytes < s.end
		if reaches && (s.level == fromOrigin || s.level == level) && (best == nil || s.next > best.next) {
			best = s
		}
	}
	return best
}

// take returns a source positioned at a slice, or nil. It waits for a source that is close.
func (o *sources) take(ctx context.Context, salt string, number int64, level message.Level) *source {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.nearest(salt, number, level)
	if s == nil {
		return nil
	}
	s.waiting = append(s.waiting, number)
	defer func() {
		i := slices.Index(s.waiting, number)
		if s.waiting = slices.Delete(s.waiting, i, i+1); s.listed && !s.busy {
			s.wake() // fills for later slices may be waiting for this fill to advance s
		}
	}()
	for ctx.Err() == nil && s.listed && number >= s.next {
		if !s.busy && number == s.next {
			s.busy = true
			s.idle.Stop()
			return s
		}
		if !s.busy && number == slices.Min(s.waiting) {
			return nil // no fill will advance it: the slices in between are stored
		}
		changed := s.changed
		o.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		o.mu.Lock()
	}
	return nil
}

// release makes s available for slice next, or closes it if it is unlisted or exhausted.
func (o *sources) release(s *source, next int64) {
	o.mu.Lock()
	if !s.listed || next*sliceBytes >= s.end {
		o.mu.Unlock()
		o.drop(s)
		return
	}
	defer o.mu.Unlock()
	s.busy, s.next, s.idleSince = false, next, time.Now()
	s.wake()
	s.idle = time.AfterFunc(sourceUnusedTimeout, func() { o.checkIdle(s, next) })
}

// drop closes a source that the caller has taken.
func (o *sources) drop(s *source) {
	o.mu.Lock()
	o.remove(s)
	o.mu.Unlock()
	s.close()
}

// remove takes a source off the list. The caller holds mu.
func (o *sources) remove(s *source) {
	if !s.listed {
		return
	}
	if s.idle != nil {
		s.idle.Stop()
	}
	s.listed = false
	close(s.changed)
	o.count--
	o.open[s.salt] = slices.DeleteFunc(o.open[s.salt], func(other *source) bool { return other == s })
	if len(o.open[s.salt]) == 0 {
		delete(o.open, s.salt)
	}
}

// wanted reports whether a client approaches s. The caller holds mu.
func (o *sources) wanted(s *source) bool {
	for p := range o.readers[s.salt] {
		if p.approaches(s) {
			return true
		}
	}
	return false
}

// checkIdle closes s if it is still idle at slice next, unless it should wait longer for a client.
func (o *sources) checkIdle(s *source, next int64) {
	o.mu.Lock()
	switch {
	case !s.listed || s.busy || s.next != next:
	case time.Since(s.idleSince) < sourceIdleTimeout && o.wanted(s):
		s.idle.Reset(sourceUnusedTimeout)
	default:
		o.remove(s)
		defer s.close()
	}
	o.mu.Unlock()
}

// addReader registers a client of the body with this salt. leave unregisters it, and closes the idle
// sources that no other client is approaching.
func (o *sources) addReader(salt string, p *position) (leave func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.readers == nil {
		o.readers = map[string]map[*position]bool{}
	}
	if o.readers[salt] == nil {
		o.readers[salt] = map[*position]bool{}
	}
	o.readers[salt][p] = true
	return func() {
		o.mu.Lock()
		if delete(o.readers[salt], p); len(o.readers[salt]) == 0 {
			delete(o.readers, salt)
		}
		unwanted := slices.DeleteFunc(slices.Clone(o.open[salt]), func(s *source) bool { return s.busy || !p.approaches(s) || o.wanted(s) })
		for _, s := range unwanted {
			o.remove(s)
		}
		o.mu.Unlock()
		for _, s := range unwanted {
			s.close()
		}
	}
}

// close closes all sources. No fill may be in flight.
func (o *sources) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, all := range o.open {
		for _, s := range slices.Clone(all) {
			o.remove(s)
			s.close()
		}
	}
}
