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
	// lookupTimeout limits how long a lookup waits for the head, and again for the start of the body.
	lookupTimeout = 2 * time.Second
	// readSlotTimeout limits the wait for a slot if falling back to the origin is impossible: in the
	// middle of a response, and in background work.
	readSlotTimeout = time.Minute
	// bodyStartBytes is how much of a body a lookup loads.
	bodyStartBytes = 2 * blockBytes
	// bodyPrefetchBytes is how much of a small body is requested from the disk at a time.
	bodyPrefetchBytes = 4 * blockBytes
)

var errReadTimeout = fmt.Errorf("%w: the read timed out", ErrBroken)

// An extent is a part of a segment that is about to be read.
type extent struct {
	seg    *segment
	off, n int64
	// prefetchBytes is the number of additional bytes to prefetch.
	prefetchBytes int64
	// kernelReadAhead leaves read-ahead to the kernel. That halves the CPU cost, but also reads parts
	// of other objects.
	kernelReadAhead bool
}

func headExtent(seg *segment, word slotWord) extent {
	return extent{seg: seg, off: int64(unitOf(word.pos())) * unitBytes, n: int64(word.headUnits()) * unitBytes}
}

// extent returns the extent of n bytes at off in a piece of the given length.
func (pc *bodyPiece) extent(length, off, n int64) extent {
	return extent{seg: pc.seg, off: pc.off + off, n: n, prefetchBytes: max(min(length-off, bodyPrefetchBytes)-n, 0), kernelReadAhead: length == sliceMax}
}

// inPageCache reports whether all of the extent is in memory. It does no I/O.
func (e extent) inPageCache() bool {
	n := min(e.n, e.seg.writtenBytes.Load()-e.off) // the rest is still in the write backlog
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
		e.seg.hadReadAhead.Store(true)
		e.seg.verifiedRanges.dropEvicted(f, e.off, segmentMax)
	default:
		e.seg.verifiedRanges.dropEvicted(f, e.off, e.off+e.n+e.prefetchBytes)
		f.prefetch(e.off, e.n+e.prefetchBytes)
	}
}

// load brings the extent into the page cache. The caller holds a slot, and leaves errors to the read
// that follows.
func (e extent) load() {
	e.prefetch()
	buf := blockPool.Get().(*[]byte)
	defer poison.Put(&blockPool, buf, *buf)
	for off, end := e.off, min(e.off+e.n, e.seg.writtenBytes.Load()); off < end; off += blockBytes {
		if _, err := e.seg.ReadAt((*buf)[:min(blockBytes, end-off)], off); err != nil {
			return
		}
	}
}

// readSlots is a semaphore for the threads that may wait for one disk.
type readSlots struct {
	semaphore    chan struct{}
	lastProgress atomic.Int64 // when a slot was last released or the first was taken, in Unix nanoseconds
}

// take reports whether it got a slot in time.
func (s *readSlots) take(wait time.Duration) bool {
	if len(s.semaphore) == 0 {
		s.lastProgress.Store(time.Now().UnixNano())
	}
	select {
	case s.semaphore <- struct{}{}:
		return true
	default:
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case s.semaphore <- struct{}{}:
		return true
	case <-timer.C:
		return false
	}
}

func (s *readSlots) release() {
	s.lastProgress.Store(time.Now().UnixNano())
	<-s.semaphore
}

// stalled reports whether reads are in progress and none has finished for lookupTimeout.
func (s *readSlots) stalled() bool {
	return len(s.semaphore) > 0 && time.Now().UnixNano()-s.lastProgress.Load() >= int64(lookupTimeout)
}

func (v *volume) recordReadTimeout() error {
	v.stats.readTimeouts.Add(1)
	return errReadTimeout
}

// beginRead prepares a read of e. If it reports true, the caller releases a slot after the read.
func (v *volume) beginRead(e extent, cached bool) (slot bool, err error) {
	if cached && !e.seg.hadReadAhead.Load() {
		return false, nil
	}
	if !v.readSlots.take(readSlotTimeout) {
		return false, v.recordReadTimeout()
	}
	if !cached {
		e.prefetch()
	}
	return true, nil
}

// canReadWithoutBlocking reports whether e can be read now without waiting.
func (v *volume) canReadWithoutBlocking(e extent) bool {
	return e.inPageCache() && (!e.seg.hadReadAhead.Load() || len(v.readSlots.semaphore) < readThreadsMax)
}

// loadWithTimeout loads e for a lookup. It gives up after lookupTimeout, or immediately if the disk is
// stalled.
func (v *volume) loadWithTimeout(e extent) error {
	if v.canReadWithoutBlocking(e) || v.health.readsFailing() {
		return nil
	}
	deadline := time.Now().Add(lookupTimeout)
	if v.readSlots.stalled() || !v.readSlots.take(lookupTimeout) {
		return v.recordReadTimeout()
	}
	loaded := make(chan struct{})
	e.seg.retain()
	go func() {
		defer close(loaded)
		defer v.readSlots.release()
		defer e.seg.release()
		e.load()
	}()
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case <-loaded:
		return nil
	case <-timer.C:
		return v.recordReadTimeout()
	}
}

// canReadWithoutBlocking reports whether all existing pieces of the body can be read without waiting.
func (b *diskBody) canReadWithoutBlocking() bool {
	for i, pc := range b.pieces {
		if n := b.pieceLength(i); pc.seg != nil && !b.volume.canReadWithoutBlocking(pc.extent(n, 0, n)) {
			return false
		}
	}
	return true
}

// loadFirstBlocks loads the start of the body, so that a response does not begin if the disk cannot
// continue it.
func (b *diskBody) loadFirstBlocks() error {
	if b.volume.readSlots.stalled() && !b.canReadWithoutBlocking() {
		return b.volume.recordReadTimeout()
	}
	if b.length == 0 || b.pieces[0].seg == nil {
		return nil
	}
	n := b.pieceLength(0)
	e := b.pieces[0].extent(n, 0, min(n, bodyStartBytes))
	e.prefetchBytes = 0 // the client may need only the header or a range
	return b.volume.loadWithTimeout(e)
}

// read fills p from e, and tracks the directory's failed reads.
func (v *volume) read(e extent, p []byte) error {
	if !v.health.readable() {
		return fmt.Errorf("%w: reads are paused after repeated errors", ErrBroken)
	}
	slot, err := v.beginRead(e, e.inPageCache())
	if err != nil {
		return err
	}
	_, err = e.seg.ReadAt(p, e.off)
	if slot {
		v.readSlots.release()
	}
	v.wakeIfTooManyOpenFiles()
	if err == nil {
		v.health.readSucceeded()
		return nil
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return errBodyPartMissing // the file has been truncated
	}
	v.stats.readErrors.Add(1)
	v.health.readFailed(err)
	return fmt.Errorf("%w: %w", ErrBroken, err)
}

// readHead reads and verifies the head of a record.
func (v *volume) readHead(e extent) (recordPrefix, []byte, error) {
	buf := make([]byte, e.n)
	if err := v.read(e, buf); err != nil {
		return recordPrefix{}, nil, err
	}
	return decodeHead(buf, positionOf(e.seg.id, int(e.off/unitBytes)))
}
