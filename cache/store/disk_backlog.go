package store

// disk_backlog.go lets fills wait briefly for the writer and the keeper, so that a burst is stored.

import (
	"errors"
	"sync/atomic"
	"time"
)

// fillWait limits the total time that one object waits for room.
const fillWait = 2 * time.Second

// errWait means that the backlog or the directory is full for now. Only patient writes get it.
var errMustWait = errors.New("disk: no room yet")

// roomSignal wakes the fills that wait for room.
type spaceSignal struct {
	changed atomic.Pointer[chan struct{}]
	// overloaded is set from a wait in vain until the writer has caught up. No fill waits then: a disk
	// that stays too slow must not delay every response.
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

// patiently repeats try while it returns errWait, and deducts the waits from left. The caller holds no lock.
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

// refuse returns the error for a write that has no room, and counts it if it is final.
func (w *recordWrite) fullError(dropped *atomic.Int64) error {
	if w.mayWait {
		return errMustWait
	}
	dropped.Add(1)
	return ErrFull
}

// forMemory scales the write buffers and the backlogs to the memory of the machine. A small memory
// tier lowers them: its operator expects a small process, however large the machine is.
func (t tuning) forMemory(memory, memoryTier int64, directories int) tuning {
	memory = min(memory, 32*memoryTier)
	t.buffersMax = max(t.buffersMax, min(memory/32, 1<<30))
	t.backlogMax = max(t.backlogMax, min(memory/64/int64(max(directories, 1)), 256<<20))
	return t
}
