package store

// disk_backlog.go divides the bytes that wait to be written among origins. It lets fills wait briefly for the writer
// and for reclaim, so that a burst is stored.

import (
	"errors"
	"sync/atomic"
	"time"

	"edgecdn/internal/share"
)

// fillSpaceTimeout limits the total time that one object waits for space.
const fillSpaceTimeout = 2 * time.Second

// errMustWait means that the backlog or the directory is temporarily full. Only writes with mayWait get
// it.
var errMustWait = errors.New("disk: no room yet")

// reclaimHolder holds the records that reclaim reinserts. Reclaim has a share like an origin, because all origins
// would wait for space if one origin's flood could keep reclaim waiting.
var reclaimHolder = holder{Group: -1}

// backlog records who has appended the bytes that are not yet written. The volume's mu guards it.
type backlog struct {
	ledger share.Ledger[int]
	parts  []backlogPart // in the order of writing
	// timedOut has the holders whose wait has timed out since the writer last caught up. Their fills do not wait:
	// a disk that stays too slow must not delay every response.
	timedOut map[holder]bool
}

type backlogPart struct {
	holder holder
	bytes  int64
}

func (b *backlog) bytes() int64 { return int64(b.ledger.Used()) }

// allows reports whether h may append more bytes. One holder gets up to holderMax, and all together an eighth more.
func (b *backlog) allows(h holder, bytes, holderMax int64) bool {
	return b.ledger.Check(h, int(bytes), share.LimitFor(int(holderMax))) == share.Allowed
}

func (b *backlog) add(h holder, bytes int64) {
	b.ledger.Take(h, int(bytes))
	if last := len(b.parts) - 1; last >= 0 && b.parts[last].holder == h {
		b.parts[last].bytes += bytes
		return
	}
	b.parts = append(b.parts, backlogPart{h, bytes})
}

// removeOldest removes bytes that have been written or abandoned.
func (b *backlog) removeOldest(bytes int64) {
	for bytes > 0 {
		oldest := &b.parts[0]
		n := min(bytes, oldest.bytes)
		b.ledger.Release(oldest.holder, int(n))
		bytes -= n
		oldest.bytes -= n
		if oldest.bytes == 0 {
			b.parts = b.parts[1:]
		}
	}
}

// spaceSignal wakes the fills that wait for space.
type spaceSignal struct {
	changed atomic.Pointer[chan struct{}]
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
func (v *volume) retryWhileFull(h holder, remaining *time.Duration, try func(mayWait bool) error) error {
	for {
		changed := v.spaceFreed.next()
		if err := try(*remaining > 0); err != errMustWait {
			return err
		}
		signal(v.flushNow)
		began, timer := time.Now(), time.NewTimer(*remaining)
		select {
		case <-changed:
		case <-timer.C:
			v.mu.Lock()
			v.backlog.timedOut[h] = true
			v.mu.Unlock()
		}
		timer.Stop()
		*remaining -= time.Since(began)
	}
}

// fullError returns the error for a write that does not fit. Unless the write may wait, it increments
// dropped. The caller holds v.mu.
func (v *volume) fullError(w *recordWrite, dropped *atomic.Int64) error {
	if w.mayWait && !v.backlog.timedOut[w.holder] {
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
