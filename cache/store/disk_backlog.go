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
var errWait = errors.New("disk: no room yet")

// roomSignal wakes the fills that wait for room.
type roomSignal struct {
	changed atomic.Pointer[chan struct{}]
	// overloaded is set from a wait in vain until the writer has caught up. No fill waits then: a disk
	// that stays too slow must not delay every response.
	overloaded atomic.Bool
}

// next returns a channel that the next wake closes.
func (s *roomSignal) next() <-chan struct{} {
	for {
		if c := s.changed.Load(); c != nil {
			return *c
		}
		s.changed.CompareAndSwap(nil, new(make(chan struct{})))
	}
}

func (s *roomSignal) wake() {
	if c := s.changed.Swap(nil); c != nil {
		close(*c)
	}
}

// patiently repeats try while it returns errWait, and deducts the waits from left. The caller holds no lock.
func (v *volume) patiently(left *time.Duration, try func(patient bool) error) error {
	for {
		changed := v.room.next()
		if err := try(*left > 0 && !v.room.overloaded.Load()); err != errWait {
			return err
		}
		signal(v.flushNow)
		began, timer := time.Now(), time.NewTimer(*left)
		select {
		case <-changed:
		case <-timer.C:
			v.room.overloaded.Store(true)
		}
		timer.Stop()
		*left -= time.Since(began)
	}
}

// refuse returns the error for a write that has no room, and counts it if it is final.
func (w *write) refuse(dropped *atomic.Int64) error {
	if w.patient {
		return errWait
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
