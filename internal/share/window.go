package share

import "errors"

// ErrOverMemoryShare ends a transfer whose window has outgrown a share of the memory.
var ErrOverMemoryShare = errors.New("the client or the origin holds more than its share of the memory")

const (
	// A window counts in whole steps, once it holds more than one. So small messages cost no lock, and are never refused.
	// Long-lived transfers have smaller steps, because a node admits far more of them.
	windowStepBytes        = 64 << 10
	lastingWindowStepBytes = 16 << 10
)

// Memory divides a node's memory among clients and origins. It is safe for concurrent use.
type Memory interface {
	// GrowWindow counts bytes more for h, and reports whether h may hold them. They count in either case.
	GrowWindow(h Holder[string], bytes int) bool
	// ReleaseWindow undoes GrowWindow.
	ReleaseWindow(h Holder[string], bytes int)
}

// Window counts the bytes that wait in a flow control window. A window takes memory only while its receiver is behind,
// so counting it in advance would refuse requests that never need it. The caller must synchronise access.
type Window struct {
	Memory Memory // nil if nothing counts
	Holder Holder[string]
	// IsLasting is set for a transfer that may be idle for long. Its count ends whenever the window is empty.
	// Other transfers keep their largest count, so that one which has fitted once is not ended for a newcomer.
	IsLasting bool

	bytes, countedBytes int
}

// Add records that n more bytes wait. If it returns false, the caller must end the transfer, drop the bytes and call Close.
func (w *Window) Add(n int) bool {
	w.bytes += n
	step := windowStepBytes
	if w.IsLasting {
		step = lastingWindowStepBytes
	}
	if w.bytes <= max(step, w.countedBytes) || w.Memory == nil {
		return true
	}
	growth := (w.bytes+step-1)/step*step - w.countedBytes
	w.countedBytes += growth
	return w.Memory.GrowWindow(w.Holder, growth)
}

// Remove records that the receiver has taken n bytes.
func (w *Window) Remove(n int) {
	w.bytes = max(w.bytes-n, 0)
	if w.bytes == 0 && w.IsLasting {
		w.release()
	}
}

// Set records that n bytes wait in all. Its result is that of Add.
func (w *Window) Set(n int) bool {
	if n < w.bytes {
		w.Remove(w.bytes - n)
		return true
	}
	return w.Add(n - w.bytes)
}

// Close ends the count. Later calls count nothing.
func (w *Window) Close() {
	w.release()
	w.Memory = nil
}

func (w *Window) release() {
	if w.countedBytes > 0 {
		w.Memory.ReleaseWindow(w.Holder, w.countedBytes)
		w.countedBytes = 0
	}
}
