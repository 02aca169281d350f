// Package accesslog writes one line per request. Requests append their lines to a buffer, which a goroutine
// started by Run writes out. If the buffer is full, lines are dropped and counted: a slow disk or a
// blocked pipe must never delay a response.
//
// In a burst, the writer waits for a processor behind all connections. So the buffer has a higher limit unless an
// output has stalled. Beyond either limit lies extra room, so that one site's flood drops only its own lines.
package accesslog

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/internal/machine"
)

const (
	// logBytesPerCore limits the pending lines, so that a busy node of any size outlasts the same stall of its log.
	// A core counts only with logMemoryPerCore, because a small container may see all cores of its host.
	logBytesPerCore  = 512 << 10
	logMemoryPerCore = 256 << 20
	logBytesMin      = 1 << 20
	// The lines of a burst may take 1/logBurstDivisor of the memory, up to logBurstBytesMax.
	logBurstDivisor  = 64
	logBurstBytesMax = 32 << 20
	// The extra room is 1/logExtraDivisor of the limit. Lines count toward their sites once that much is left.
	logExtraDivisor = 2
	// spoolWriteTime is how long a write to the spool, which compresses, may take on a busy node.
	spoolWriteTime = time.Second
	// logStallTurns is how often a request lets the writer run before it takes a write for stalled.
	logStallTurns = 4
	// logFlushBytes of pending lines wake the writer, so that the buffers grow larger only in a stall.
	logFlushBytes = logBytesMin / 2
	// logFlushInterval is the time between periodic flushes.
	logFlushInterval = 200 * time.Millisecond
	// logStopGrace limits the final flush when the node stops.
	logStopGrace = 3 * time.Second
)

// Stats counts the lines that are lost.
type Stats struct {
	Dropped     atomic.Uint64 `metric:"edge_access_log_dropped_total" help:"Access log lines dropped (queue full)."`
	Errors      atomic.Uint64 `metric:"edge_access_log_errors_total" help:"Access log lines lost to write errors."`
	SpoolErrors atomic.Uint64 `metric:"edge_access_log_spool_dropped_total" help:"Lines for delivery lost to write errors."`
}

// Log is an access log. Its methods may be called from any goroutine.
type Log struct {
	format func(dst []byte, r *Record) []byte // nil if logging is off
	isJSON bool
	path   string
	file   logOutput
	spool  logOutput // for delivery
	stats  *Stats
	log    *slog.Logger

	pendingBytesMax int // a second buffer of this size may be being written
	burstBytesMax   int // replaces pendingBytesMax unless an output has stalled

	mu           sync.Mutex
	pendingLines []byte         // complete lines, not yet written
	spareBuffer  []byte         // swapped with pending on each flush
	bytesBySite  map[string]int // of the pending lines that count, by configured host
	extraBytes   int            // of the pending lines that were added to the extra room
	wake         chan struct{}
	reopenCh     chan struct{} // asks the writer to reopen the file
}

// logOutput is where lines are written. Only the writer goroutine uses it, except for hasStalled.
type logOutput struct {
	io.WriteCloser // nil if unused
	lostLines      *atomic.Uint64
	failing        bool

	writeTime    time.Duration             // what a write may take without having stalled
	writeBegan   atomic.Pointer[time.Time] // nil between writes
	stalledWrite atomic.Pointer[time.Time] // the writeBegan of the last write that has stalled
}

// logBufferBytes returns the limit of pending lines for a machine.
func logBufferBytes(cores int, memory int64) int {
	cores = min(cores, int(memory/logMemoryPerCore))
	return max(cores*logBytesPerCore, logBytesMin)
}

// Open opens the file at path, or uses standard output if there is neither a path nor a spool. The format is "off",
// "combined" or else JSON. It starts no goroutines.
func Open(format, path string, spool io.WriteCloser, stats *Stats, log *slog.Logger) (*Log, error) {
	l := &Log{path: path, stats: stats, log: log, wake: make(chan struct{}, 1), reopenCh: make(chan struct{}, 1)}
	l.pendingBytesMax = logBufferBytes(machine.Cores(), machine.Memory())
	l.burstBytesMax = max(l.pendingBytesMax, int(min(machine.Memory()/logBurstDivisor, logBurstBytesMax)))
	l.bytesBySite = map[string]int{}
	l.file.lostLines = &stats.Errors
	l.spool = logOutput{WriteCloser: spool, lostLines: &stats.SpoolErrors, writeTime: spoolWriteTime}
	switch format {
	case "off":
		return l, nil
	case "combined":
		l.format = appendCombined
	default:
		l.format, l.isJSON = appendJSON, true
	}
	return l, l.open()
}

func (l *Log) open() error {
	if l.path == "" {
		if l.spool.WriteCloser == nil {
			l.file.WriteCloser = os.Stdout
		}
		return nil
	}
	// Logs contain personal data and secrets, so only the owner and group may read them.
	f, err := os.OpenFile(l.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o640)
	if err != nil {
		return fmt.Errorf("server: access_log.path: %w", err)
	}
	l.file.WriteCloser = f
	return nil
}

// IsOff reports whether nothing is logged.
func (l *Log) IsOff() bool { return l.format == nil }

// IsJSON reports whether lines have the node and the country.
func (l *Log) IsJSON() bool { return l.isJSON }

// Write appends a line to a log that is not off. It never blocks on I/O. It formats the line in buffer, which it returns for reuse.
func (l *Log) Write(r *Record, buffer []byte) []byte {
	line, site := l.format(buffer[:0], r), r.Route
	added := l.add(line, site, l.pendingBytesMax)
	if !added && !l.file.hasStalled() && !l.spool.hasStalled() {
		added = l.add(line, site, l.burstBytesMax)
	}
	if !added {
		added = l.addExtra(line, site)
	}
	if !added {
		l.stats.Dropped.Add(1)
	}
	return line
}

// add appends a line unless the pending lines would exceed bytesMax, and reports whether it did.
func (l *Log) add(line []byte, site string, bytesMax int) bool {
	l.mu.Lock()
	if len(l.pendingLines)+len(line) > bytesMax {
		l.mu.Unlock()
		return false
	}
	l.pendingLines = append(l.pendingLines, line...)
	if len(l.pendingLines) > l.pendingBytesMax-l.extraBytesMax() {
		l.bytesBySite[site] += len(line)
	}
	due := len(l.pendingLines) > logFlushBytes
	l.mu.Unlock()
	if due {
		select {
		case l.wake <- struct{}{}:
		default:
		}
	}
	return true
}

func (l *Log) extraBytesMax() int { return l.pendingBytesMax / logExtraDivisor }

// addExtra appends a line if its site then holds no more than is free of the extra room, and reports whether it did.
// So a site that has filled the buffer gets none of that room, and another site up to half.
func (l *Log) addExtra(line []byte, site string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bytesBySite[site]+len(line) > l.extraBytesMax()-l.extraBytes {
		return false
	}
	l.pendingLines = append(l.pendingLines, line...)
	l.bytesBySite[site] += len(line)
	l.extraBytes += len(line)
	return true
}

// Reopen makes Run reopen the file, for log rotation.
func (l *Log) Reopen() {
	select {
	case l.reopenCh <- struct{}{}:
	default: // a reopen is already pending
	}
}

// Run writes the log until ctx is done, and then flushes the remaining lines.
func (l *Log) Run(ctx context.Context) {
	if l.format == nil {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		l.loop(ctx)
	}()
	<-ctx.Done()
	select {
	case <-done:
	case <-time.After(logStopGrace):
		// A write to a blocked pipe cannot be interrupted. It ends when the process exits.
		l.log.Error("the access log is blocked: its last lines are lost", "path", l.path)
	}
}

func (l *Log) loop(ctx context.Context) {
	ticker := time.NewTicker(logFlushInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			l.flush()
			l.spool.close()
			l.file.close()
			return
		case <-l.reopenCh:
			l.flush()
			l.swapFile()
		case <-l.wake:
			l.flush()
		case <-ticker.C:
			l.flush()
		}
	}
}

// flush writes the pending lines.
func (l *Log) flush() {
	l.mu.Lock()
	lines := l.pendingLines
	l.pendingLines, l.spareBuffer = l.spareBuffer[:0], nil
	clear(l.bytesBySite)
	l.extraBytes = 0
	l.mu.Unlock()
	l.spool.write(lines, l.log)
	l.file.write(lines, l.log)
	if cap(lines) > 2*l.pendingBytesMax && len(lines) < l.pendingBytesMax { // the burst is over
		lines = nil
	}
	l.mu.Lock()
	l.spareBuffer = lines[:0]
	l.mu.Unlock()
}

func (l *Log) swapFile() {
	if l.path == "" {
		return
	}
	old := l.file.WriteCloser
	if err := l.open(); err != nil {
		l.log.Error("cannot reopen the access log: still writing to the old file", "path", l.path, "error", err)
		return
	}
	_ = old.Close() // every write was checked
}

// write counts the lines that it cannot write. Of consecutive failures, only the first is logged.
func (o *logOutput) write(lines []byte, log *slog.Logger) {
	if o.WriteCloser == nil || len(lines) == 0 {
		return
	}
	o.writeBegan.Store(new(time.Now()))
	n, err := o.Write(lines)
	o.writeBegan.Store(nil)
	if err != nil {
		o.lostLines.Add(uint64(bytes.Count(lines[n:], []byte{'\n'})))
		if !o.failing {
			log.Error("cannot write the access log", "error", err)
		}
	}
	o.failing = err != nil
}

// hasStalled reports whether a write is blocked. A write that has ended looks the same until the writer gets a
// processor again, so the first callers wait for their next turns.
func (o *logOutput) hasStalled() bool {
	began := o.writeBegan.Load()
	if began == nil || time.Since(*began) < o.writeTime {
		return false
	}
	for turn := 0; turn < logStallTurns && o.stalledWrite.Load() != began; turn++ {
		runtime.Gosched()
		if o.writeBegan.Load() != began {
			return false
		}
	}
	o.stalledWrite.Store(began)
	return true
}

func (o *logOutput) close() {
	if o.WriteCloser != nil && o.WriteCloser != os.Stdout {
		_ = o.Close() // every write was checked
	}
}
