package store

// disk_backlog.go lets fills wait briefly for the writer and for reclaim, so that a burst is stored.

import (
	"errors"
	"sync/atomic"
	"time"
)

// fillSpaceTimeout limits the total time that one object waits for space.
const fillSpaceTimeout = 2 * time.Second

// errMustWait means that the backlog or the directory is temporarily full. Only writes with mayWait get
// it.
var errMustWait = errors.New("disk: no room yet")

// spaceSignal wakes the fills that wait for space.
type spaceSignal struct {
	changed atomic.Pointer[chan struct{}]
	// overloaded is set when a wait times out, and cleared when the writer has caught up. No fill waits
	// while it is set: a disk that stays too slow must not delay every response.
	overloaded atomic.Bool
}

// next returns a channel that the next wake closes.
func (s *spaceSignal) next() <-chan struct{} {
	for {
		if c := s.changed.Load(); c != nil {
			return *c
		}
		s.changed.CompareAndSwap(nil, new(make(chan struct{})))
	}
}

func (s *spaceSignal) wake() {
	if c := s.changed.Swap(nil); c != nil {
		close(*c)
	}
}

// retryWhileFull repeats try while it returns errMustWait, and deducts the waits from remaining. The
// caller must hold no lock.
func (v *volume) retryWhileFull(remaining *time.Duration, try func(mayWait bool) error) error {
	for {
		changed := v.spaceFreed.next()
		if err := try(*remaining > 0 && !v.spaceFreed.overloaded.Load()); err != errMustWait {
			return err
		}
		signal(v.flushNow)
		began, timer := time.Now(), time.NewTimer(*remaining)
		select {
		case <-changed:
		case <-timer.C:
			v.spaceFreed.overloaded.Store(true)
		}
		timer.Stop()
		*remaining -= time.Since(began)
	}
}

// fullError returns the error for a write that does not fit. Unless the write may wait, it increments
// dropped.
func (w *recordWrite) fullError(dropped *atomic.Int64) error {
	if w.mayWait {
		return errMustWait
	}
	dropped.Add(1)
	return ErrFull
}

// forMemory scales the write buffers and the backlogs to the memory of the machine. A small memory tier
// lowers them: its operator expects a small process, however large the machine is.
func (t tuning) forMemory(memory, memoryTier int64, directories int) tuning {
	memory = min(memory, 32*memoryTier)
	t.buffersMax = max(t.buffersMax, min(memory/32, 1<<30))
	t.backlogMax = max(t.backlogMax, min(memory/64/int64(max(directories, 1)), 256<<20))
	return t
}
