package gate

import (
	"context"
	"sync/atomic"

	"edgecdn/request/message"
)

// inflight counts the exchanges in flight by protocol, so that a drain can wait for them.
type inflight struct {
	counts      [numProtocols]atomic.Int64
	reachedZero [numProtocols]chan struct{} // capacity 1; signalled when a count drops to 0
}

func (f *inflight) init() {
	for i := range f.reachedZero {
		f.reachedZero[i] = make(chan struct{}, 1)
	}
}

func (f *inflight) enter(p message.Proto) { f.counts[int(p)-1].Add(1) }

func (f *inflight) leave(p message.Proto) {
	i := int(p) - 1
	if f.counts[i].Add(-1) == 0 {
		f.wake(i)
	}
}

func (f *inflight) wake(i int) {
	select {
	case f.reachedZero[i] <- struct{}{}:
	default:
	}
}

func (f *inflight) total() (n int64) {
	for i := range f.counts {
		n += f.counts[i].Load()
	}
	return n
}

// wait waits for all exchanges to end. It returns false if ctx is done first.
func (f *inflight) wait(ctx context.Context) bool {
	for i := range f.counts {
		if !f.waitFor(ctx, i) {
			return false
		}
	}
	return true
}

// waitFor is wait for the protocol with index i.
func (f *inflight) waitFor(ctx context.Context, i int) bool {
	for f.counts[i].Load() > 0 {
		select {
		case <-f.reachedZero[i]:
		case <-ctx.Done():
			return f.counts[i].Load() == 0
		}
	}
	f.wake(i) // pass the signal on to other waiters
	return true
}
