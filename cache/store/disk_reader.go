package store

// disk_reader.go limits the threads that wait for a disk, and how much the kernel reads.
//
// Even a read that the page cache can serve may wait, for the file's lock or for read-ahead. Such reads
// have a limit of their own, so that they do not queue behind the others. Beyond it, and for any other
// read, one of the directory's slots is needed. A lookup reads in another goroutine, so that it can give
// up and report a miss while nothing has been sent to the client yet.

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"edgecdn/internal/diskwait"
	"edgecdn/internal/machine"
	"edgecdn/internal/poison"
)

const (
	// lookupTimeout limits how long a lookup waits for the head, and again for the start of the body.
	lookupTimeout = 2 * time.Second
	// bodyStartBytes is how much of a body a lookup loads.
	bodyStartBytes = 2 * blockBytes
	// bodyPrefetchBytes is how much of a small body is requested from the disk at a time.
	bodyPrefetchBytes = 4 * blockBytes
)

// cachedReadLimit returns the limit for one directory's concurrent reads from the page cache.
func cachedReadLimit() int64 { return int64(diskwait.ThreadsMax + 2*machine.Cores()) }

var (
	errReadTimeout = fmt.Errorf("%w: the read timed out", ErrBroken)
	errReadsPaused = fmt.Errorf("%w: reads are paused after repeated errors", ErrBroken)
)

// reader owns the limits for the reads of one directory, and counts their failures. Finding a record and removing a
// bad record do not belong here: a reader knows neither the index nor the list of segments.
type reader struct {
	health *health
	stats  *volumeStats

	slots          *diskwait.Slots
	congestion     congestion
	cachedReads    atomic.Int64 // reads from the page cache that are in progress
	cachedReadsMax int64
}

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

// load brings the extent into the page cache. The caller holds a slot.
func (e extent) load() error {
	e.prefetch()
	buf := blockPool.Get().(*[]byte)
	defer poison.Put(&blockPool, buf, *buf)
	for off, end := e.off, min(e.off+e.n, e.seg.writtenBytes.Load()); off < end; off += blockBytes {
		if _, err := e.seg.ReadAt((*buf)[:min(blockBytes, end-off)], off); err != nil {
			return err
		}
	}
	return nil
}

func (r *reader) recordReadTimeout() error {
	r.stats.readTimeouts.Add(1)
	return errReadTimeout
}

func (r *reader) recordReadError(err error) error {
	r.stats.readErrors.Add(1)
	r.health.readFailed(err)
	return fmt.Errorf("%w: %w", ErrBroken, err)
}

// beginCachedRead counts a read from the page cache, unless their limit is reached.
func (r *reader) beginCachedRead() bool {
	if r.cachedReads.Add(1) > r.cachedReadsMax {
		r.cachedReads.Add(-1)
		return false
	}
	return true
}

// beginRead prepares a read of e, and reports whether it took a slot. Unless it fails, the caller must
// call endRead.
func (r *reader) beginRead(e extent, cached bool) (slot bool, err error) {
	if cached && r.beginCachedRead() {
		return false, nil
	}
	if !r.slots.Take(diskwait.Timeout) {
		return false, r.recordReadTimeout()
	}
	if !cached {
		e.prefetch()
	}
	return true, nil
}

func (r *reader) endRead(slot bool) {
	if slot {
		r.slots.Release()
	} else {
		r.cachedReads.Add(-1)
	}
}

// canReadWithoutBlocking reports whether e can be read now without waiting for a slot or for its pages.
func (r *reader) canReadWithoutBlocking(e extent) bool {
	return r.cachedReads.Load() < r.cachedReadsMax && e.inPageCache()
}

// loadWithTimeout loads e for a lookup. It gives up after lookupTimeout, or immediately if the disk is
// stalled.
func (r *reader) loadWithTimeout(e extent) error {
	if r.canReadWithoutBlocking(e) || r.health.readsFailing() {
		return nil
	}
	if r.slots.StalledFor(lookupTimeout) {
		return r.recordReadTimeout()
	}
	deadline := time.Now().Add(lookupTimeout)
	endWatch := r.congestion.watchLoad()
	if !r.slots.Take(lookupTimeout) {
		endWatch()
		r.congestion.recordTimeout()
		return r.recordReadTimeout()
	}
	loaded := make(chan error, 1)
	e.seg.retain()
	go func() {
		err := r.load(e)
		endWatch()
		e.seg.release()
		r.slots.Release()
		loaded <- err
	}()
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case err := <-loaded:
		return err
	case <-timer.C:
		r.congestion.recordTimeout()
		return r.recordReadTimeout()
	}
}

// load loads e, and counts a failure. It leaves a truncated file to the read that follows, which removes the record.
func (r *reader) load(e extent) error {
	err := e.load()
	if err == nil || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return r.recordReadError(err)
}

// canReadWithoutBlocking reports whether all existing pieces of the body can be read without waiting.
func (b *diskBody) canReadWithoutBlocking() bool {
	for i, pc := range b.pieces {
		n := b.pieceLength(i)
		if pc.seg != nil && !b.volume.reader.canReadWithoutBlocking(pc.extent(n, 0, n)) {
			return false
		}
	}
	return true
}

// loadFirstBlocks loads the start of the body, so that a response does not begin if the disk cannot
// continue it.
func (b *diskBody) loadFirstBlocks() error {
	if b.volume.health.readsFailing() {
		return errReadsPaused
	}
	if b.volume.reader.slots.StalledFor(lookupTimeout) && !b.canReadWithoutBlocking() {
		return b.volume.reader.recordReadTimeout()
	}
	e, exists := b.firstBlocks()
	if !exists {
		return nil
	}
	return b.volume.reader.loadWithTimeout(e)
}

// firstBlocks returns the part of the body that a lookup loads.
func (b *diskBody) firstBlocks() (e extent, exists bool) {
	if b.length == 0 || b.pieces[0].seg == nil {
		return extent{}, false
	}
	n := b.pieceLength(0)
	e = b.pieces[0].extent(n, 0, min(n, bodyStartBytes))
	e.prefetchBytes = 0 // the client may need only the header or a range
	return e, true
}

// read fills p from e, and tracks the directory's failed reads.
func (r *reader) read(e extent, p []byte) error {
	if !r.health.readable() {
		return errReadsPaused
	}
	slot, err := r.beginRead(e, e.inPageCache())
	if err != nil {
		return err
	}
	_, err = e.seg.ReadAt(p, e.off)
	r.endRead(slot)
	if err == nil {
		r.health.readSucceeded()
		return nil
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return errBodyPartMissing // the file has been truncated
	}
	return r.recordReadError(err)
}

// readHead reads and verifies the head of a record.
func (r *reader) readHead(e extent) (recordPrefix, []byte, error) {
	buf := make([]byte, e.n)
	if err := r.read(e, buf); err != nil {
		return recordPrefix{}, nil, err
	}
	return decodeHead(buf, positionOf(e.seg.id, int(e.off/unitBytes)))
}
