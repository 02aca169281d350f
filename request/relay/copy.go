package relay

// copy.go copies a stream without delay, and stops it between two messages on a drain.

import (
	"context"
	"errors"
	"io"
	"sync"

	"edgecdn/internal/poison"
)

const smallBuffer, largeBuffer = 2 << 10, 32 << 10

var largeBuffers = sync.Pool{New: func() any { return new([largeBuffer]byte) }}

// Copy writes each chunk as soon as it is read, until EOF. An idle stream holds only a small buffer; a
// large one is borrowed while reads fill it.
func Copy(to io.Writer, from io.Reader) error {
	small := make([]byte, smallBuffer)
	for {
		full, err := copyOnce(to, from, small)
		if full {
			large := largeBuffers.Get().(*[largeBuffer]byte)
			for full {
				full, err = copyOnce(to, from, large[:])
			}
			poison.Put(&largeBuffers, large, large[:])
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func copyOnce(to io.Writer, from io.Reader, buffer []byte) (full bool, err error) {
	n, err := from.Read(buffer)
	if n > 0 {
		if _, err := to.Write(buffer[:n]); err != nil {
			return false, err
		}
	}
	return n == len(buffer) && err == nil, err
}

// A scanner tracks the message boundaries of a stream without keeping its content.
type scanner interface {
	// scan consumes at least one byte of p, and none beyond the next boundary.
	scan(p []byte) int
	// atBoundary reports whether the stream is between two messages.
	atBoundary() bool
}

// drainWriter forwards a stream. Once drain has been called, it calls onStop at the next message
// boundary and discards the rest.
type drainWriter struct {
	to      io.Writer
	scanner scanner
	onStop  func()

	mu       sync.Mutex
	draining bool
	stopped  bool
}

func (w *drainWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stopped {
		return len(p), nil
	}
	n := 0
	for n < len(p) && !(w.draining && w.scanner.atBoundary()) {
		n += w.scanner.scan(p[n:])
	}
	if _, err := w.to.Write(p[:n]); err != nil {
		return 0, err
	}
	w.stopIfAtBoundary()
	return len(p), nil
}

func (w *drainWriter) drain() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.draining = true
	w.stopIfAtBoundary()
}

func (w *drainWriter) stopIfAtBoundary() {
	if w.draining && !w.stopped && w.scanner.atBoundary() {
		w.stopped = true
		w.onStop()
	}
}

// errDrained means that a drain has stopped a stream between two messages.
var errDrained = errors.New("relay: stopped by a drain")

// copyFrom copies until the reader ends. onStop is never called after copyFrom has returned.
func (w *drainWriter) copyFrom(drain context.Context, from io.Reader) error {
	defer context.AfterFunc(drain, w.drain)()
	err := Copy(w, from)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stopped {
		return errDrained
	}
	w.stopped = true
	return err
}

// copyBody copies a response body until it ends, or until the first boundary after drain ends.
func copyBody(drain context.Context, to io.Writer, body io.ReadCloser, s scanner) error {
	w := drainWriter{to: to, scanner: s, onStop: func() { _ = body.Close() }} // unblocks Read
	return w.copyFrom(drain, body)
}
