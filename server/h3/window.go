package h3

// window.go counts the unread part of a request's body toward the shares of memory. quic-go buffers that part, and
// does not announce new data. So the buffer is measured after each read, and periodically while nothing reads.

import (
	"slices"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"edgecdn/server/congestion"
	"edgecdn/server/gate"
)

const (
	// windowPollInterval is how long a window can fill unseen. A gigabit per second brings 3 MB in this time.
	windowPollInterval = 25 * time.Millisecond
	// An upload whose buffer takes behindBytes has fallen behind. That is over half of quic-go's first window.
	behindBytes = 384 << 10
)

// bodyWindow is the flow control window of a request whose handler runs. Its methods do nothing if it is nil.
type bodyWindow struct {
	poller *windowPoller
	// fullBytes is what an upload of known length counts for once it has fallen behind. quic-go may enlarge its window
	// at any time, and an upload that has fitted must not be ended for that.
	fullBytes int

	mu       sync.Mutex
	buffer   congestion.ReceiveBuffer
	exchange *gate.Exchange // nil once the count has ended
	abort    func()         // ends the request
	isRead   bool           // a read is in progress
	isPolled bool
}

// openWindow starts the count, unless the whole stream has been read.
func (r *request) openWindow() {
	if r.readErr != nil {
		return
	}
	e := r.conn.engine
	buffer, err := congestion.ReceiveBufferOf(r.stream)
	if err != nil {
		e.warnOfUnseenWindows.Do(func() {
			e.listener.Log().Warn("HTTP/3 uploads count in no share of memory: this build has an unsupported version of quic-go", "error", err)
		})
		return
	}
	r.window = &bodyWindow{buffer: buffer, poller: &e.windows, exchange: r.x, abort: r.abortForShare}
	r.window.fullBytes = congestion.MemoryOfFullPackets(r.x.BufferedBytesMax())
	r.window.endRead()
}

// abortForShare resets the stream at once, because the handler may be waiting to write to the client.
func (r *request) abortForShare() {
	code := quic.StreamErrorCode(codeExcessiveLoad)
	r.resetCode.Store(uint64(code))
	r.stream.CancelRead(code)
	r.stream.CancelWrite(code)
	r.cancel()
}

// beginRead lets the polling stop, so that an idle stream costs nothing.
func (w *bodyWindow) beginRead() {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isRead = true
}

// endRead measures the window, and has it polled until the next read.
func (w *bodyWindow) endRead() {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isRead = false
	if w.measureLocked() && !w.isPolled {
		w.isPolled = true
		w.poller.add(w)
	}
}

// poll measures the window, and reports whether it needs further polls.
func (w *bodyWindow) poll() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isPolled = w.measureLocked() && !w.isRead
	return w.isPolled
}

// measureLocked updates the count, and ends a request that has outgrown its share. It reports whether the count continues.
func (w *bodyWindow) measureLocked() bool {
	x := w.exchange
	if x == nil {
		return false
	}
	bytes := w.buffer.Memory()
	if bytes >= behindBytes {
		bytes = max(bytes, w.fullBytes)
	}
	if !x.UploadWindow.Set(bytes) {
		x.UploadWindow.Close()
		x.UploadOutgrewShare = true
		w.abort()
		w.closeLocked()
	}
	return w.exchange != nil
}

// close ends the measurements and frees the buffer. It must be called after the stream's end or CancelRead, and before
// the exchange ends.
func (w *bodyWindow) close() {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closeLocked()
}

func (w *bodyWindow) closeLocked() {
	w.exchange = nil
	w.buffer.Discard()
}

// windowPoller polls the windows that nothing reads. Its timer runs only while there are any.
type windowPoller struct {
	mu        sync.Mutex
	windows   []*bodyWindow
	isRunning bool
}

func (p *windowPoller) add(w *bodyWindow) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.windows = append(p.windows, w)
	if !p.isRunning {
		p.isRunning = true
		time.AfterFunc(windowPollInterval, p.pollAll)
	}
}

func (p *windowPoller) pollAll() {
	p.mu.Lock()
	windows := p.windows
	p.windows = nil
	p.mu.Unlock()

	windows = slices.DeleteFunc(windows, func(w *bodyWindow) bool { return !w.poll() })

	p.mu.Lock()
	defer p.mu.Unlock()
	p.windows = append(windows, p.windows...)
	p.isRunning = len(p.windows) > 0
	if p.isRunning {
		time.AfterFunc(windowPollInterval, p.pollAll)
	}
}
