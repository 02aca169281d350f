package node

import (
	"bytes"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// logBytesMax waits to be written at most; as much again may be on its way.
	logBytesMax = 1 << 20
	// logStopTimeout is how long the last lines may take when the node ends.
	logStopTimeout = time.Second
)

// logWriter writes the node's log in a goroutine of its own: whoever logs does not wait
// for whoever reads. Lines that find the buffer full are lost, and counted.
type logWriter struct {
	out  io.Writer
	lost atomic.Uint64 // lines

	mu      sync.Mutex
	pending []byte // whole lines
	closed  bool
	wake    chan struct{}
	done    chan struct{} // closed when run has ended
}

func newLogWriter(out io.Writer) *logWriter {
	return &logWriter{out: out, wake: make(chan struct{}, 1), done: make(chan struct{})}
}

// Write takes a line. It never fails and never blocks.
func (w *logWriter) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || len(w.pending)+len(line) > logBytesMax {
		w.lost.Add(1)
		return len(line), nil
	}
	w.pending = append(w.pending, line...)
	w.signal()
	return len(line), nil
}

func (w *logWriter) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// run writes until close is called and nothing is left. When lines come through again
// after a loss, log tells of it.
func (w *logWriter) run(log *slog.Logger) {
	defer close(w.done)
	var spare []byte
	var reported uint64
	for range w.wake {
		w.mu.Lock()
		lines, closed := w.pending, w.closed
		w.pending = spare[:0]
		w.mu.Unlock()
		n, err := w.out.Write(lines)
		if err != nil {
			w.lost.Add(uint64(bytes.Count(lines[n:], []byte{'\n'})))
		}
		spare = lines
		if closed {
			return
		}
		if lost := w.lost.Load(); err == nil && lost > reported {
			log.Warn("log lines were lost: the log's reader is too slow, or writing failed", "lines", lost-reported)
			reported = lost
		}
	}
}

// close writes what is left, for logStopTimeout at most.
func (w *logWriter) close() {
	w.mu.Lock()
	w.closed = true
	w.signal()
	w.mu.Unlock()
	deadline := time.NewTimer(logStopTimeout)
	defer deadline.Stop()
	select {
	case <-w.done:
	case <-deadline.C: // nothing interrupts a write to a pipe that nobody reads but the end of the process
	}
}
