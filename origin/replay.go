package origin

// replay.go lets a request's body be sent more than once: what was read of it is kept,
// up to a bound. Beyond the bound it can be sent on, but not again. It is also read
// ahead, so that no connection waits for a client that sends slowly.

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
)

const (
	// heldEach bounds the bodies that are read ahead, heldAll what is held of those on their
	// way to one origin: beyond it they are sent on as they come.
	readAheadMax, readAheadTotalMax = 1 << 20, 64 << 20
	readAheadChunk                  = 32 << 10
)

type replayBody struct {
	source io.ReadCloser
	max    int // that may be sent again
	// mayIdle: a read of the source may wait for ever, so closing a reader must end it.
	mayIdle bool

	mu             sync.Mutex // held while the source is read
	buf            []byte
	total          int64 // bytes read from the source
	overflowed     bool  // more than is kept
	started        bool  // somebody has read of it
	readAheadTotal *atomic.Int64
	readAheadBytes atomic.Int64 // counted in held
	err            error        // of the source, io.EOF too

	closeMu     sync.Mutex
	openReaders int // readers that are not closed
	finished    bool
	closed      bool
}

var (
	errReplay       = errors.New("the body cannot be read twice")
	errOtherAttempt = errors.New("the body is in use by another attempt")
)

// reader returns the body from its beginning.
func (b *replayBody) reader() io.ReadCloser {
	b.closeMu.Lock()
	defer b.closeMu.Unlock()
	b.openReaders++
	return &bodyReader{b: b}
}

// replayable says whether another reader would have the whole body. It waits for a
// read of the source that is under way, as the next reader would.
func (b *replayBody) replayable() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.overflowed && (b.err == nil || b.err == io.EOF) && (b.total <= int64(b.max) || !b.started)
}

// hold reads a body of that length ahead, to its end or as far as may be. all counts what
// is held.
func (b *replayBody) readAhead(ctx context.Context, length int64, originTotal *atomic.Int64) error {
	defer context.AfterFunc(ctx, b.abort)() // ends a read
	b.mu.Lock()
	defer b.mu.Unlock()
	b.readAheadTotal = originTotal
	for b.err == nil && b.total < length && originTotal.Load() < readAheadTotalMax {
		piece := int(min(length-b.total, readAheadChunk))
		b.buf = slices.Grow(b.buf, piece)
		n, err := b.source.Read(b.buf[len(b.buf) : len(b.buf)+piece])
		b.buf = b.buf[:len(b.buf)+n]
		b.total, b.err = b.total+int64(n), err
		b.readAheadBytes.Add(int64(n))
		originTotal.Add(int64(n))
	}
	if b.err == io.EOF {
		return nil
	}
	return b.err
}

// release counts what is held no more.
func (b *replayBody) release() {
	if n := b.readAheadBytes.Swap(0); n > 0 {
		b.readAheadTotal.Add(-n)
	}
}

// finish says that there will be no other reader. The source is closed with the last.
func (b *replayBody) finish() {
	b.closeMu.Lock()
	b.finished = true
	b.closeMu.Unlock()
	b.close(0)
}

func (b *replayBody) close(readers int) {
	b.closeMu.Lock()
	b.openReaders -= readers
	unused := b.finished && b.openReaders == 0
	last := unused && !b.closed
	b.closed = b.closed || last
	b.closeMu.Unlock()
	if last {
		_ = b.source.Close() // nothing more is wanted of it
	}
	if unused {
		b.release()
	}
}

// end closes the source before its time.
func (b *replayBody) abort() {
	b.closeMu.Lock()
	first := !b.closed
	b.closed = true
	b.closeMu.Unlock()
	if first {
		_ = b.source.Close() // whoever reads is told
	}
}

type bodyReader struct {
	b       *replayBody
	offset  int64
	done    atomic.Bool
	reading atomic.Bool
}

func (r *bodyReader) Read(p []byte) (int, error) {
	r.reading.Store(true)
	defer r.reading.Store(false)
	b := r.b
	b.mu.Lock()
	defer b.mu.Unlock()
	b.started = true
	switch {
	case r.done.Load():
		return 0, errOtherAttempt
	case r.offset < b.total && b.overflowed:
		return 0, errReplay
	case r.offset < b.total:
		n := copy(p, b.buf[r.offset:])
		r.offset += int64(n)
		return n, nil
	case b.err != nil:
		return 0, b.err
	}
	n, err := b.source.Read(p)
	b.total += int64(n)
	r.offset = b.total
	b.err = err
	if !b.overflowed {
		if b.overflowed = b.total > int64(b.max); b.overflowed {
			b.buf = nil
			b.release()
		} else {
			b.buf = append(b.buf, p[:n]...)
		}
	}
	return n, err
}

// Close ends this reader; the others, and the body, have theirs.
func (r *bodyReader) Close() error {
	if !r.done.Swap(true) {
		if r.b.mayIdle && r.reading.Load() {
			r.b.abort()
		}
		r.b.close(1)
	}
	return nil
}
