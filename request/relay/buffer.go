package relay

// buffer.go keeps the recent events of a shared stream.

import (
	"cmp"
	"sync"
	"time"

	"edgecdn/internal/share"
)

type event struct {
	text      []byte // immutable
	id        string
	arrivedAt time.Time
}

func (e *event) size() int64 { return int64(len(e.text) + len(e.id) + eventOverhead) }

// eventBuffer has one writer and many readers. A position is an event's sequence number in the stream.
type eventBuffer struct {
	replayBytes int64
	stats       *HubStats
	origin      string
	budget      *share.Budget // the bytes of all buffers

	mu            sync.Mutex
	events        []event
	firstPosition int64 // position of events[0]
	size          int64
	lastID        string
	retryDelay    time.Duration
	changedCh     chan struct{} // closed by the next event; nil once the stream has ended
}

// add appends the event that s has just scanned.
func (b *eventBuffer) add(text []byte, s *eventScanner) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if s.hasID {
		b.lastID = s.id
	}
	b.retryDelay = cmp.Or(s.retryDelay, b.retryDelay)
	e := event{text, s.id, time.Now()}
	b.events = append(b.events, e)
	b.addSize(e.size())
	for len(b.events) > 1 && b.mustEvict(e.arrivedAt) {
		b.addSize(-b.events[0].size())
		b.events[0] = event{}
		b.events = b.events[1:]
		b.firstPosition++
	}
	close(b.changedCh)
	b.changedCh = make(chan struct{})
}

func (b *eventBuffer) mustEvict(now time.Time) bool {
	if b.size > hubsBytesMax/hubsMax && !b.budget.Fits(b.origin, 1, hubsBytesMax) {
		b.stats.MemoryFull.Add(1)
		return true
	}
	return b.size > b.replayBytes+burstBytes || b.size > b.replayBytes && now.Sub(b.events[0].arrivedAt) > burstTime
}

func (b *eventBuffer) addSize(n int64) {
	b.size += n
	b.stats.Bytes.Add(n)
	b.budget.Add(b.origin, int(n))
}

// close ends the stream. Readers can still read the buffered events.
func (b *eventBuffer) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.addSize(-b.size)
	close(b.changedCh)
	b.changedCh = nil
}

// endPosition returns the position that the next event will have.
func (b *eventBuffer) endPosition() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.firstPosition + int64(len(b.events))
}

// positionAfter returns the position after the event with the given ID. ok is true only if exactly one
// buffered event has that ID and the stream is still open.
func (b *eventBuffer) positionAfter(id string) (position int64, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	found := 0
	for i := range b.events {
		if b.events[i].id == id {
			position = b.firstPosition + int64(i) + 1
			found++
		}
	}
	return position, found == 1 && b.changedCh != nil
}

// eventsFrom returns the text of n whole events, starting at position. If n is 0, the caller can block
// on wait; a nil wait then means that the stream has ended or the events have been evicted.
func (b *eventBuffer) eventsFrom(position int64) (text []byte, n int64, wait <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if position < b.firstPosition {
		b.stats.TooSlow.Add(1)
		return nil, 0, nil
	}
	for _, e := range b.events[position-b.firstPosition:] {
		switch {
		case n == 0:
			text = e.text[:len(e.text):len(e.text)] // shared: append must copy
		case len(text)+len(e.text) > largeBuffer:
			return text, n, nil
		default:
			text = append(text, e.text...)
		}
		n++
	}
	return text, n, b.changedCh
}
