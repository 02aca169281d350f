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
	// logBytesMax limits the buffered bytes. A write in progress may hold the same amount again.
	logBytesMax = 1 << 20
	// logStopTimeout limits the final flush when the node stops.
	logStopTimeout = time.Second
)

// logWriter writes the node's log from its own goroutine, so that a slow reader never blocks logging.
// If the buffer is full, lines are dropped and counted.
type logWriter struct {
	out       io.Writer
	lostLines atomic.Uint64 // lines dropped or not written

	mu           sync.Mutex
	pendingLines []byte // whole lines
	closed       bool
	wake         chan struct{}
	done         chan struct{} // closed when run returns
}

func newLogWriter(out io.Writer) *logWriter {
	return &logWriter{out: out, wake: make(chan struct{}, 1), done: make(chan struct{})}
}

// Write buffers one line. It never fails and never blocks.
func (w *logWriter) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || len(w.pendingLines)+len(line) > logBytesMax {
		w.lostLines.Add(1)
		return len(line), nil
	}
	w.pendingLines = append(w.pendingLines, line...)
	w.wakeWriter()
	return len(line), nil
}

func (w *logWriter) wakeWriter() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// run writes the buffered lines until close has been called and the buffer is flushed. If lines were
// lost, it logs their number after the next successful write.
func (w *logWriter) run(log *slog.Logger) {
	defer close(w.done)
	var spare []byte
	var reported uint64
	for range w.wake {
		w.mu.Lock()
		lines, closed := w.pendingLines, w.closed
		w.pendingLines = spare[:0]
		w.mu.Unlock()
		n, err := w.out.Write(lines)
		if err != nil {
			w.lostLines.Add(uint64(bytes.Count(lines[n:], []byte{'\n'})))
		}
		spare = lines
		if closed {
			return
		}
		if lost := w.lostLines.Load(); err == nil && lost > reported {
			log.Warn("log lines were lost: the log's reader is too slow, or writing failed", "lines", lost-reported)
			reported = lost
		}
	}
}

// close flushes the buffer, waiting at most logStopTimeout.
func (w *logWriter) close() {
	w.mu.Lock()
	w.closed = true
	w.wakeWriter()
	w.mu.Unlock()
	deadline := time.NewTimer(logStopTimeout)
	defer deadline.Stop()
	select {
	case <-w.done:
	case <-deadline.C: // only process exit interrupts a write to a full pipe
	}
}
