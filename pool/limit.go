package pool

// limit.go bounds the requests under way, and those that wait for it.

import (
	"container/list"
	"context"
	"sync"
	"time"
)

// limit hands slots out, first come first served among those whose share is not used up.
type limit struct {
	mu       sync.Mutex
	max      int
	queueMax int // that may wait
	busy     Shares
	waiting  list.List // of *queued, none of whom may have a slot now
}

type waiter struct {
	user    User
	granted chan struct{} // closed when a slot is handed over
}

func (l *limit) apply(max, queue int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.max, l.queueMax = max, queue
	l.grantWaiting()
}

// hand gives free slots to those who wait longest. Called with mu held.
func (l *limit) grantWaiting() {
	var refused User // the last: many wait for the same
	for at := l.waiting.Front(); at != nil && l.busy.Busy() < l.max; {
		q, next := at.Value.(*waiter), at.Next()
		if q.user != refused || q.user == (User{}) {
			if l.busy.Allows(q.user, l.max) {
				l.busy.Take(q.user)
				close(l.waiting.Remove(at).(*waiter).granted)
			} else {
				refused = q.user
			}
		}
		at = next
	}
}

// takeNow gets a slot if there is one.
func (l *limit) tryAcquire(u User) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	free := l.busy.Allows(u, l.max)
	if free {
		l.busy.Take(u)
	}
	return free
}

// take gets a slot, or waits for one, but not longer than patience.
func (l *limit) acquire(ctx context.Context, u User, maxWait time.Duration, stats *Stats) error {
	l.mu.Lock()
	if l.busy.Allows(u, l.max) { // one came free just now
		l.busy.Take(u)
		l.mu.Unlock()
		return nil
	}
	if maxWait <= 0 || l.waiting.Len() >= l.queueMax {
		l.mu.Unlock()
		stats.QueueFull.Add(1)
		return ErrQueueFull
	}
	q := &waiter{user: u, granted: make(chan struct{})}
	elem := l.waiting.PushBack(q)
	l.mu.Unlock()
	stats.Queued.Add(1)
	timeout := time.NewTimer(maxWait)
	defer timeout.Stop()
	var err error
	select {
	case <-q.granted:
		return nil
	case <-ctx.Done():
		err = ctx.Err()
	case <-timeout.C:
		err = ErrQueueTimeout
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case <-q.granted: // just now
		if ctx.Err() == nil {
			return nil
		}
		l.releaseLocked(u)
	default:
		l.waiting.Remove(elem)
	}
	if err == ErrQueueTimeout {
		stats.QueueTimeout.Add(1)
	}
	return err
}

// give gives a slot back.
func (l *limit) releaseSlot(u User) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.releaseLocked(u)
}

// release is called with mu held.
func (l *limit) releaseLocked(u User) {
	l.busy.Release(u)
	l.grantWaiting()
}

func (l *limit) load() (busy, waiting int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.busy.Busy(), l.waiting.Len()
}
