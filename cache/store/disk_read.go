package store

// disk_read.go limits the threads that wait for a disk, and how much the kernel reads.
//
// A read that the page cache can serve runs directly. Any other read takes one of the directory's
// slots. A lookup reads in another goroutine, so that it can give up and report a miss while nothing
// has been sent to the client yet.

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"edgecdn/internal/poison"
)

const (
	// readThreadsMax limits the concurrent disk reads of one directory.
	readThreadsMax = 64
	// lookupWait limits how long a lookup waits for the head, and again for the start of the body.
	lookupWait = 2 * time.Second
	// slotWait limits the wait for a slot if falling back to the origin is impossible: in the middle of
	// a response, and in background work.
	slotWait = time.Minute
	// bodyStartBytes is how much of a body a lookup loads.
	bodyStartBytes = 2 * blockBytes
	// bodyPrefetchBytes is how much of a small body is requested from the disk at a time.
	bodyPrefetchBytes = 4 * blockBytes
)

var errSlow = fmt.Errorf("%w: the read timed out", ErrBroken)

// An extent is a part of a segment that is about to be read.
type extent struct {
	seg    *segment
	off, n int64
	// ahead is the number of additional bytes to prefetch.
	ahead int64
	// kernelReadAhead leaves read-ahead to the kernel. That halves the CPU cost, but also reads parts
	// of other objects.
	kernelReadAhead bool
}

func headExtent(seg *segment, word slotWord) extent {
	return extent{seg: seg, off: int64(unitOf(word.pos())) * unitBytes, n: int64(word.headUnits()) * unitBytes}
}

// extent returns the extent of n bytes at off in a piece of the given length.
func (pc *piece) extent(length, off, n int64) extent {
	return extent{seg: pc.seg, off: pc.off + off, n: n, ahead: max(min(length-off, bodyPrefetchBytes)-n, 0), kernelReadAhead: length == sliceMax}
}

// cached reports whether all of the extent is in memory. It does no I/O.
func (e extent) cached() bool {
	n := min(e.n, e.seg.written.Load()-e.off) // the rest is still in the write backlog
	if n <= 0 {
		return true
	}
	f := e.seg.fileIfOpen()
	return f != nil && f.cached(e.off, n)
}

// prefetch must be called before each read of an uncached extent, and may start that read. The caller
// holds a slot.
func (e extent) prefetch() {
	if !e.seg.isCreated() {
		return
	}
	f, err := e.seg.ensureOpen()
	switch {
	case err != nil: // the following read reports the error
	case e.kernelReadAhead:
		e.seg.readAhead.Store(true)
		e.seg.verified.dropEvicted(f, e.off, segmentMax)
	default:
		e.seg.verified.dropEvicted(f, e.off, e.off+e.n+e.ahead)
		f.prefetch(e.off, e.n+e.ahead)
	}
}

// load brings the extent into the page cache. The caller holds a slot, and leaves errors to the read
// that follows.
func (e extent) load() {
	e.prefetch()
	buf := blockPool.Get().(*[]byte)
	defer poison.Put(&blockPool, buf, *buf)
	for off, end := e.off, min(e.off+e.n, e.seg.written.Load()); off < end; off += blockBytes {
		if _, err := e.seg.ReadAt((*buf)[:min(blockBytes, end-off)], off); err != nil {
			return
		}
	}
}

// readSlots is a semaphore for the threads that may wait for one disk.
type readSlots struct {
	taken        chan struct{}
	lastProgress atomic.Int64 // when a slot was last released or the first was taken, in Unix nanoseconds
}

// take reports whether it got a slot in time.
func (s *readSlots) take(wait time.Duration) bool {
	if len(s.taken) == 0 {
		s.lastProgress.Store(time.Now().UnixNano())
	}
	select {
	case s.taken <- struct{}{}:
		return true
	default:
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case s.taken <- struct{}{}:
		return true
	case <-timer.C:
		return false
	}
}

func (s *readSlots) release() {
	s.lastProgress.Store(time.Now().UnixNano())
	<-s.taken
}

// stalled reports whether reads are in progress and none has finished for lookupWait.
func (s *readSlots) stalled() bool {
	return len(s.taken) > 0 && time.Now().UnixNano()-s.lastProgress.Load() >= int64(lookupWait)
}

func (v *volume) timedOut() error {
	v.stats.readTimeouts.Add(1)
	return errSlow
}

// beginRead prepares a read of e. If it reports true, the caller releases a slot after the read.
func (v *volume) beginRead(e extent, cached bool) (slot bool, err error) {
	if cached && !e.seg.readAhead.Load() {
		return false, nil
	}
	if !v.slots.take(slotWait) {
		return false, v.timedOut()
	}
	if !cached {
		e.prefetch()
	}
	return true, nil
}

// ready reports whether e can be read now without waiting.
func (v *volume) ready(e extent) bool {
	return e.cached() && (!e.seg.readAhead.Load() || len(v.slots.taken) < readThreadsMax)
}

// await loads e for a lookup. It gives up after lookupWait, or immediately if the disk is stalled.
func (v *volume) await(e extent) error {
	if v.ready(e) || v.health.readsFailing() {
		return nil
	}
	deadline := time.Now().Add(lookupWait)
	if v.slots.stalled() || !v.slots.take(lookupWait) {
		return v.timedOut()
	}
	loaded := make(chan struct{})
	e.seg.retain()
	go func() {
		defer close(loaded)
		defer v.slots.release()
		defer e.seg.release()
		e.load()
	}()
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case <-loaded:
		return nil
	case <-timer.C:
		return v.timedOut()
	}
}

// ready reports whether all existing pieces of the body can be read without waiting.
func (b *diskBody) ready() bool {
	for i, pc := range b.pieces {
		if n := b.pieceLength(i); pc.seg != nil && !b.v.ready(pc.extent(n, 0, n)) {
			return false
		}
	}
	return true
}

// awaitStart loads the start of the body, so that a response does not begin if the disk cannot continue
// it.
func (b *diskBody) awaitStart() error {
	if b.v.slots.stalled() && !b.ready() {
		return b.v.timedOut()
	}
	if b.length == 0 || b.pieces[0].seg == nil {
		return nil
	}
	n := b.pieceLength(0)
	e := b.pieces[0].extent(n, 0, min(n, bodyStartBytes))
	e.ahead = 0 // the client may need only the header or a range
	return b.v.await(e)
}

// read fills p from e, and tracks the directory's failed reads.
func (v *volume) read(e extent, p []byte) error {
	if !v.health.readable() {
		return fmt.Errorf("%w: reads are paused after repeated errors", ErrBroken)
	}
	slot, err := v.beginRead(e, e.cached())
	if err != nil {
		return err
	}
	_, err = e.seg.ReadAt(p, e.off)
	if slot {
		v.slots.release()
	}
	v.limitFiles()
	if err == nil {
		v.health.readSucceeded()
		return nil
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return errLost // the file has been truncated
	}
	v.stats.readErrors.Add(1)
	v.health.readFailed(err)
	return fmt.Errorf("%w: %w", ErrBroken, err)
}

// readHead reads and verifies the head of a record.
func (v *volume) readHead(e extent) (prefix, []byte, error) {
	buf := make([]byte, e.n)
	if err := v.read(e, buf); err != nil {
		return prefix{}, nil, err
	}
	return decodeHead(buf, positionOf(e.seg.id, int(e.off/unitBytes)))
}
