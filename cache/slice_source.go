package cache

// slice_source.go reads consecutive slices from one origin response, so that one download is one origin
// request: links expire, replicas have different ETags, and some origins limit requests.
//
// A source is busy while a fill reads a slice from it, then idle until the next slice's fill takes it. It
// is closed at its end, when the last client leaves, or after an idle timeout. Further slices are then
// requested separately.

import (
	"context"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// sourcesMax limits the responses that are kept open for the next slice.
	sourcesMax = 256
	// sourceAhead is how many slices a source may be behind for a fill to wait for it.
	sourceAhead = farAhead / sliceBytes
	// The idle timeouts of a source with and without clients.
	sourceIdle   = time.Minute
	sourceUnread = 2 * time.Second
)

// source is an open response that supplies consecutive slices.
type source struct {
	salt   string // of the manifest
	body   io.ReadCloser
	cancel context.CancelFunc // ends the request
	end    int64              // the offset at which body ends

	// sources.mu guards the fields below.
	next    int64 // the slice being read, or to be read next
	busy    bool
	waiting []int64       // slices that fills wait for
	moved   chan struct{} // closed and replaced when next or busy change, closed at the end
	idle    *time.Timer
}

func (s *source) close() {
	_ = s.body.Close()
	s.cancel()
}

// sources holds the open sources and the number of clients of each body, by salt.
type sources struct {
	refused *atomic.Uint64 // counts those beyond sourcesMax

	mu      sync.Mutex
	open    map[string]*source
	readers map[string]int
}

// offer makes s available for its further slices, if it has any.
func (o *sources) offer(s *source) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.open == nil {
		o.open = map[string]*source{}
	}
	if s.end <= (s.next+1)*sliceBytes || o.open[s.salt] != nil {
		return
	}
	if len(o.open) >= sourcesMax {
		o.refused.Add(1)
		return
	}
	s.busy, s.moved = true, make(chan struct{})
	o.open[s.salt] = s
}

// take returns the source positioned at a slice, or nil. It waits for a source that is close.
func (o *sources) take(ctx context.Context, salt string, number int64) *source {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.open[salt]
	if s == nil || number < s.next || number > s.next+sourceAhead || number*sliceBytes >= s.end {
		return nil
	}
	s.waiting = append(s.waiting, number)
	defer func() {
		i := slices.Index(s.waiting, number)
		s.waiting = slices.Delete(s.waiting, i, i+1)
	}()
	for ctx.Err() == nil && o.open[salt] == s && number >= s.next {
		if !s.busy && number == s.next {
			s.busy = true
			s.idle.Stop()
			return s
		}
		if !s.busy && number == slices.Min(s.waiting) {
			return nil // no fill will advance it: the slices in between are stored
		}
		moved := s.moved
		o.mu.Unlock()
		select {
		case <-moved:
		case <-ctx.Done():
		}
		o.mu.Lock()
	}
	return nil
}

// release makes s available for slice next, or closes it if it is unlisted or exhausted.
func (o *sources) release(s *source, next int64) {
	o.mu.Lock()
	if o.open[s.salt] != s || next*sliceBytes >= s.end {
		o.mu.Unlock()
		o.drop(s)
		return
	}
	defer o.mu.Unlock()
	s.busy, s.next = false, next
	close(s.moved)
	s.moved = make(chan struct{})
	wait := sourceUnread
	if o.readers[s.salt] > 0 {
		wait = sourceIdle
	}
	s.idle = time.AfterFunc(wait, func() { o.dropIdle(s, next) })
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
	if o.open[s.salt] == s {
		delete(o.open, s.salt)
		close(s.moved)
	}
}

// dropIdle closes s if it is still idle at slice next.
func (o *sources) dropIdle(s *source, next int64) {
	o.mu.Lock()
	idle := o.open[s.salt] == s && !s.busy && s.next == next
	if idle {
		s.idle.Stop()
		o.remove(s)
	}
	o.mu.Unlock()
	if idle {
		s.close()
	}
}

// read counts a client of the body with this salt until leave is called.
func (o *sources) read(salt string) (leave func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.readers == nil {
		o.readers = map[string]int{}
	}
	o.readers[salt]++
	return func() {
		o.mu.Lock()
		o.readers[salt]--
		s, last := o.open[salt], o.readers[salt] == 0
		if last {
			delete(o.readers, salt)
		}
		next := int64(0)
		if s != nil {
			next = s.next
		}
		o.mu.Unlock()
		if last && s != nil {
			o.dropIdle(s, next)
		}
	}
}

// close closes all sources. No fill may be in flight.
func (o *sources) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range o.open {
		if s.idle != nil {
			s.idle.Stop()
		}
		o.remove(s)
		s.close()
	}
}
