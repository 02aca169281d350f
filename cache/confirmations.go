package cache

// confirmations.go owns the queues and pauses of confirmations, and decides which are due. It does no I/O, and calls no
// other part. Sending a confirmation and acting on its response belong in confirm.go.

import (
	"sync"
	"time"

	"edgecdn/internal/reason"
)

const (
	// confirmationInterval is the shortest time between two confirmations for a URL.
	confirmationInterval = time.Second
	// confirmationPause is how long a kind of refusal is ignored after it has proved to concern only the client.
	confirmationPause = 10 * time.Second
	// confirmationQueueMax limits a confirmationQueue. Each of its members holds a fill.
	confirmationQueueMax = 1024
)

// The zero value of confirmations is ready to use.
type confirmations struct {
	mu struct {
		sync.Mutex
		recent hitForMissTable // URLs for which no confirmation is due
		paused hitForMissTable // likewise, kinds of refusal
		queues map[uint64]*confirmationQueue
	}
}

// A confirmationQueue holds refusals of one kind, at most one for each URL.
type confirmationQueue struct {
	urls  map[uint64]bool // guarded by confirmations.mu
	turns chan struct{}   // a member takes one to send its confirmation
}

func (q *confirmationQueue) addTurns(n int) {
	for range n {
		select {
		case q.turns <- struct{}{}:
		default: // there are enough for all members
		}
	}
}

// join returns nil if no confirmation is due, or if it may not wait. Half of the fills are
// kept for visitors, who get no stale page without one.
func (s *confirmations) join(url, kind uint64, halfOfFillsUsed bool) *confirmationQueue {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isDue(url, kind) {
		return nil
	}
	queue := s.mu.queues[kind]
	if queue == nil {
		queue = &confirmationQueue{urls: map[uint64]bool{}, turns: make(chan struct{}, confirmationQueueMax)}
		queue.addTurns(1)
		if s.mu.queues == nil {
			s.mu.queues = map[uint64]*confirmationQueue{}
		}
		s.mu.queues[kind] = queue
	} else if queue.urls[url] || len(queue.urls) == confirmationQueueMax || halfOfFillsUsed {
		return nil
	}
	queue.urls[url] = true
	return queue
}

func (s *confirmations) leave(url, kind uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	queue := s.mu.queues[kind]
	delete(queue.urls, url)
	if len(queue.urls) == 0 {
		delete(s.mu.queues, kind)
	}
}

// isDue reports false if the URL has a confirmation in flight, or has had one within
// confirmationInterval, or if the kind of refusal is paused. The caller holds mu.
func (s *confirmations) isDue(url, kind uint64) bool {
	now := time.Now()
	return !s.mu.recent.has(url, now) && !s.mu.paused.has(kind, now)
}

// begin returns nil if no confirmation is due. Otherwise the caller sends one, and then calls end.
func (s *confirmations) begin(url, kind uint64) (end func()) {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isDue(url, kind) {
		return nil
	}
	s.mu.recent.set(url, now.Add(inFlightTimeMax), reason.None)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.recent.set(url, now.Add(confirmationInterval), reason.None)
	}
}

func (s *confirmations) pause(kind uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.paused.set(kind, time.Now().Add(confirmationPause), reason.None)
}
