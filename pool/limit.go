package pool

// limit.go limits the requests in flight and the requests waiting for a slot.

import (
	"container/list"
	"context"
	"sync"
	"time"
)

// concurrencyLimiter is a semaphore. It grants slots in FIFO order, skipping users that have used up
// their share.
type concurrencyLimiter struct {
	mu         sync.Mutex
	max        int
	queueMax   int
	slotsInUse Shares
	waiting    list.List // of *waiter; none is eligible for a slot now
}

type waiter struct {
	user    User
	granted chan struct{} // closed when a slot is granted
}

func (l *concurrencyLimiter) apply(max, queue int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.max, l.queueMax = max, queue
	l.grantWaiting()
}

// grantWaiting gives free slots to the oldest eligible waiters. Called with mu held.
func (l *concurrencyLimiter) grantWaiting() {
	var refused User // the last user refused; many waiters have the same user
	for at := l.waiting.Front(); at != nil && l.slotsInUse.InUse() < l.max; {
		q, next := at.Value.(*waiter), at.Next()
		if q.user != refused || q.user == (User{}) {
			if l.slotsInUse.Allows(q.user, l.max) {
				l.slotsInUse.Take(q.user)
				close(l.waiting.Remove(at).(*waiter).granted)
			} else {
				refused = q.user
			}
		}
		at = next
	}
}

// tryAcquire takes a slot if one is available to u.
func (l *concurrencyLimiter) tryAcquire(u User) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	free := l.slotsInUse.Allows(u, l.max)
	if free {
		l.slotsInUse.Take(u)
	}
	return free
}

// acquire takes a slot, waiting at most maxWait for one.
func (l *concurrencyLimiter) acquire(ctx context.Context, u User, maxWait time.Duration, stats *Stats) error {
	l.mu.Lock()
	if l.slotsInUse.Allows(u, l.max) { // a slot has just become free
		l.slotsInUse.Take(u)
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
	case <-q.granted: // granted concurrently with the timeout or cancellation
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

// releaseSlot frees a slot.
func (l *concurrencyLimiter) releaseSlot(u User) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.releaseLocked(u)
}

// releaseLocked is releaseSlot with mu held.
func (l *concurrencyLimiter) releaseLocked(u User) {
	l.slotsInUse.Release(u)
	l.grantWaiting()
}

func (l *concurrencyLimiter) load() (busy, waiting int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.slotsInUse.InUse(), l.waiting.Len()
}
