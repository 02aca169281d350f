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

	"edgecdn/internal/share"
	"edgecdn/request/message"
)

const (
	// memoryPerSource is the machine's memory per open source. A source buffers up to a receive window.
	memoryPerSource = 16 << 20
	// sourceLookaheadSlices is how many slices ahead of a source a fill may be and still wait for that
	// source.
	sourceLookaheadSlices = rangeLookaheadMax / sliceBytes
	// The idle timeouts of a source with and without clients.
	sourceIdleTimeout   = time.Minute
	sourceUnusedTimeout = 2 * time.Second
)

// sourceLimit returns the limit of open sources on a machine with the given memory.
func sourceLimit(memory int64) int { return int(min(max(memory/memoryPerSource, 32), 4096)) }

// sliceSource is an open response that supplies consecutive slices.
type sliceSource struct {
	salt       string // the manifest's salt
	origin     string // whose share of the sources it counts toward
	body       io.ReadCloser
	cancel     context.CancelFunc // ends the request
	firstSlice int64              // the first slice
	endOffset  int64              // the offset at which body ends
	level      message.Level      // level of the request to the peer that sends body, or levelOrigin

	// sliceSourcePool.mu guards the fields below.
	registered    bool
	nextSlice     int64 // the slice being read, or to be read next
	inUse         bool
	awaitedSlices []int64       // slices that fills wait for
	stateChanged  chan struct{} // see wake; stays closed once the source is removed
	idleTimer     *time.Timer
	idleSince     time.Time
}

// levelOrigin is the level of a source that does not depend on another node.
const levelOrigin = message.LevelClient

func (s *sliceSource) close() {
	_ = s.body.Close()
	s.cancel()
}

// wake makes the waiting fills check s again. The caller holds sliceSourcePool.mu.
func (s *sliceSource) wake() {
	close(s.stateChanged)
	s.stateChanged = make(chan struct{})
}

// readerPosition is the slice that a client is reading.
type readerPosition struct{ atomic.Int64 }

// isNearSource reports whether the client is at or before the source's next slice, and at most
// sourceLookaheadSlices slices before its first. The caller holds sliceSourcePool.mu.
func (p *readerPosition) isNearSource(s *sliceSource) bool {
	at := p.Load()
	return s.firstSlice-sourceLookaheadSlices <= at && at <= s.nextSlice
}

// sliceSourcePool holds the open sources and the clients of each body, by salt.
type sliceSourcePool struct {
	limit        int // for one origin
	origins      share.Budget
	refusedCount *atomic.Uint64 // counts the sources refused at the limit

	mu      sync.Mutex
	bySalt  map[string][]*sliceSource
	readers map[string]map[*readerPosition]bool
}

// hasCapacity reports whether another source of an origin may stay open, and counts a refusal if not.
func (o *sliceSourcePool) hasCapacity(origin string) bool {
	fits := o.origins.Fits(origin, 1, o.limit)
	if !fits {
		o.refusedCount.Add(1)
	}
	return fits
}

// add lists s, which the caller is reading, so that other fills can read its later slices. It does
// nothing if s has only one slice or the limit is reached.
func (o *sliceSourcePool) add(s *sliceSource) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if s.endOffset <= (s.firstSlice+1)*sliceBytes || !o.hasCapacity(s.origin) {
		return
	}
	if o.bySalt == nil {
		o.bySalt = map[string][]*sliceSource{}
	}
	s.registered, s.inUse, s.nextSlice, s.stateChanged = true, true, s.firstSlice, make(chan struct{})
	o.bySalt[s.salt] = append(o.bySalt[s.salt], s)
	o.origins.Add(s.origin, 1)
}

// nearest returns the source that is closest before a slice, or nil. The caller holds mu.
//
// A fill uses another node's source only if it would fetch at that level itself. Otherwise two nodes
// that disagree about the owner could wait for each other.
func (o *sliceSourcePool) nearest(salt string, number int64, level message.Level) (best *sliceSource) {
	for _, s := range o.bySalt[salt] {
		reaches := s.nextSlice <= number && number <= s.nextSlice+sourceLookaheadSlices && number*sliceBytes < s.endOffset
		if reaches && (s.level == levelOrigin || s.level == level) && (best == nil || s.nextSlice > best.nextSlice) {
			best = s
		}
	}
	return best
}

// take returns a source positioned at a slice, or nil. It waits for a source that is close.
func (o *sliceSourcePool) take(ctx context.Context, salt string, number int64, level message.Level) *sliceSource {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.nearest(salt, number, level)
	if s == nil {
		return nil
	}
	s.awaitedSlices = append(s.awaitedSlices, number)
	defer func() {
		i := slices.Index(s.awaitedSlices, number)
		if s.awaitedSlices = slices.Delete(s.awaitedSlices, i, i+1); s.registered && !s.inUse {
			s.wake() // fills for later slices may be waiting for this fill to advance s
		}
	}()
	for ctx.Err() == nil && s.registered && number >= s.nextSlice {
		if !s.inUse && number == s.nextSlice {
			s.inUse = true
			s.idleTimer.Stop()
			return s
		}
		if !s.inUse && number == slices.Min(s.awaitedSlices) {
			return nil // no fill will advance it: the slices in between are stored
		}
		changed := s.stateChanged
		o.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		o.mu.Lock()
	}
	return nil
}

// release makes s available for slice next, or closes it if it is unregistered or exhausted.
func (o *sliceSourcePool) release(s *sliceSource, next int64) {
	o.mu.Lock()
	if !s.registered || next*sliceBytes >= s.endOffset {
		o.mu.Unlock()
		o.drop(s)
		return
	}
	defer o.mu.Unlock()
	s.inUse, s.nextSlice, s.idleSince = false, next, time.Now()
	s.wake()
	s.idleTimer = time.AfterFunc(sourceUnusedTimeout, func() { o.checkIdle(s, next) })
}

// drop closes a source that the caller has taken.
func (o *sliceSourcePool) drop(s *sliceSource) {
	o.mu.Lock()
	o.remove(s)
	o.mu.Unlock()
	s.close()
}

// remove takes a source off the list. The caller holds mu.
func (o *sliceSourcePool) remove(s *sliceSource) {
	if !s.registered {
		return
	}
	if s.idleTimer != nil {
		s.idleTimer.Stop()
	}
	s.registered = false
	close(s.stateChanged)
	o.origins.Release(s.origin, 1)
	o.bySalt[s.salt] = slices.DeleteFunc(o.bySalt[s.salt], func(other *sliceSource) bool { return other == s })
	if len(o.bySalt[s.salt]) == 0 {
		delete(o.bySalt, s.salt)
	}
}

// hasNearbyReader reports whether a client approaches s. The caller holds mu.
func (o *sliceSourcePool) hasNearbyReader(s *sliceSource) bool {
	for p := range o.readers[s.salt] {
		if p.isNearSource(s) {
			return true
		}
	}
	return false
}

// checkIdle closes s if it is still idle at slice next, unless it should wait longer for a client.
func (o *sliceSourcePool) checkIdle(s *sliceSource, next int64) {
	o.mu.Lock()
	switch {
	case !s.registered || s.inUse || s.nextSlice != next:
	case time.Since(s.idleSince) < sourceIdleTimeout && o.hasNearbyReader(s):
		s.idleTimer.Reset(sourceUnusedTimeout)
	default:
		o.remove(s)
		defer s.close()
	}
	o.mu.Unlock()
}

// addReader registers a client of the body with this salt. leave unregisters it, and closes the idle
// sources that no other client is approaching.
func (o *sliceSourcePool) addReader(salt string, p *readerPosition) (leave func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.readers == nil {
		o.readers = map[string]map[*readerPosition]bool{}
	}
	if o.readers[salt] == nil {
		o.readers[salt] = map[*readerPosition]bool{}
	}
	o.readers[salt][p] = true
	return func() {
		o.mu.Lock()
		if delete(o.readers[salt], p); len(o.readers[salt]) == 0 {
			delete(o.readers, salt)
		}
		unwanted := slices.DeleteFunc(slices.Clone(o.bySalt[salt]), func(s *sliceSource) bool { return s.inUse || !p.isNearSource(s) || o.hasNearbyReader(s) })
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
func (o *sliceSourcePool) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, all := range o.bySalt {
		for _, s := range slices.Clone(all) {
			o.remove(s)
			s.close()
		}
	}
}
