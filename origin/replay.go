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
	heldEach, heldAll = 1 << 20, 64 << 20
	heldPiece         = 32 << 10
)

type replayBody struct {
	source io.ReadCloser
	max    int // that may be sent again
	// mayIdle: a read of the source may wait for ever, so closing a reader must end it.
	mayIdle bool

	mu    sync.Mutex // held while the source is read
	kept  []byte
	total int64 // bytes read from the source
	over  bool  // more than is kept
	begun bool  // somebody has read of it
	held  *atomic.Int64
	ahead atomic.Int64 // counted in held
	err   error        // of the source, io.EOF too

	ends     sync.Mutex
	open     int // readers that are not closed
	finished bool
	closed   bool
}

var (
	errReplay   = errors.New("the body cannot be read twice")
	errOtherTry = errors.New("the body is in use by another attempt")
)

// reader returns the body from its beginning.
func (b *replayBody) reader() io.ReadCloser {
	b.ends.Lock()
	defer b.ends.Unlock()
	b.open++
	return &bodyReader{b: b}
}

// replayable says whether another reader would have the whole body. It waits for a
// read of the source that is under way, as the next reader would.
func (b *replayBody) replayable() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.over && (b.err == nil || b.err == io.EOF) && (b.total <= int64(b.max) || !b.begun)
}

// hold reads a body of that length ahead, to its end or as far as may be. all counts what
// is held.
func (b *replayBody) hold(ctx context.Context, length int64, all *atomic.Int64) error {
	defer context.AfterFunc(ctx, b.end)() // ends a read
	b.mu.Lock()
	defer b.mu.Unlock()
	b.held = all
	for b.err == nil && b.total < length && all.Load() < heldAll {
		piece := int(min(length-b.total, heldPiece))
		b.kept = slices.Grow(b.kept, piece)
		n, err := b.source.Read(b.kept[len(b.kept) : len(b.kept)+piece])
		b.kept = b.kept[:len(b.kept)+n]
		b.total, b.err = b.total+int64(n), err
		b.ahead.Add(int64(n))
		all.Add(int64(n))
	}
	if b.err == io.EOF {
		return nil
	}
	return b.err
}

// release counts what is held no more.
func (b *replayBody) release() {
	if n := b.ahead.Swap(0); n > 0 {
		b.held.Add(-n)
	}
}

// finish says that there will be no other reader. The source is closed with the last.
func (b *replayBody) finish() {
	b.ends.Lock()
	b.finished = true
	b.ends.Unlock()
	b.close(0)
}

func (b *replayBody) close(readers int) {
	b.ends.Lock()
	b.open -= readers
	over := b.finished && b.open == 0
	last := over && !b.closed
	b.closed = b.closed || last
	b.ends.Unlock()
	if last {
		_ = b.source.Close() // nothing more is wanted of it
	}
	if over {
		b.release()
	}
}

// end closes the source before its time.
func (b *replayBody) end() {
	b.ends.Lock()
	first := !b.closed
	b.closed = true
	b.ends.Unlock()
	if first {
		_ = b.source.Close() // whoever reads is told
	}
}

type bodyReader struct {
	b       *replayBody
	at      int64
	done    atomic.Bool
	reading atomic.Bool
}

func (r *bodyReader) Read(p []byte) (int, error) {
	r.reading.Store(true)
	defer r.reading.Store(false)
	b := r.b
	b.mu.Lock()
	defer b.mu.Unlock()
	b.begun = true
	switch {
	case r.done.Load():
		return 0, errOtherTry
	case r.at < b.total && b.over:
		return 0, errReplay
	case r.at < b.total:
		n := copy(p, b.kept[r.at:])
		r.at += int64(n)
		return n, nil
	case b.err != nil:
		return 0, b.err
	}
	n, err := b.source.Read(p)
	b.total += int64(n)
	r.at = b.total
	b.err = err
	if !b.over {
		if b.over = b.total > int64(b.max); b.over {
			b.kept = nil
			b.release()
		} else {
			b.kept = append(b.kept, p[:n]...)
		}
	}
	return n, err
}

// Close ends this reader; the others, and the body, have theirs.
func (r *bodyReader) Close() error {
	if !r.done.Swap(true) {
		if r.b.mayIdle && r.reading.Load() {
			r.b.end()
		}
		r.b.close(1)
	}
	return nil
}
