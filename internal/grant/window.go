package grant

import "time"

// SmallWindow is the window with which a transfer starts without a grant. Its admission pays for that.
const SmallWindow = 64 << 10

// streamPeriod is the time in which a fast stream empties its window. A stream's round trip may be longer than that of
// its connection, so it is not measured.
const streamPeriod = time.Second / 2

// Window decides how far a sender may be ahead of its receiver. The zero value never grows. The caller must
// synchronise access.
type Window struct {
	ledger        *Ledger // nil if the window cannot grow
	holder        Holder
	size, sizeMax int
	grantedBytes  int
	sample        sample
}

// sample counts the bytes that have passed since a time.
type sample struct {
	bytes int
	since time.Time
}

// NewWindow returns a window whose first size bytes have been paid for. l may be nil.
func NewWindow(l *Ledger, h Holder, size, sizeMax int) Window {
	return Window{ledger: l, holder: h, size: size, sizeMax: sizeMax}
}

// Size returns the window's size in bytes.
func (w *Window) Size() int { return w.size }

// Start makes the first grant if memory is plentiful. It returns by how much the window has grown toward size.
func (w *Window) Start(size int) (growth int) { return w.start(size, firstGrantDivisor) }

// StartLasting is Start for a transfer that may be long-lived. It leaves half of the first grants to others.
func (w *Window) StartLasting(size int) (growth int) { return w.start(size, lastingGrantDivisor) }

func (w *Window) start(size, divisor int) (growth int) {
	if !w.mayStart(size) {
		return 0
	}
	return w.growTo(size, divisor)
}

func (w *Window) mayStart(size int) bool { return w.canGrowTo(size) && w.ledger.IsPlentiful() }

func (w *Window) canGrowTo(size int) bool { return w.ledger != nil && w.size < min(size, w.sizeMax) }

// Consume records that a stream's receiver has taken n bytes, and returns by how much the window has grown.
func (w *Window) Consume(n int) (growth int) {
	return w.consume(n, 0, func() time.Duration { return streamPeriod })
}

// consume quadruples the window if all of it passes within period, because it may then limit the speed.
// The speed of fewer than sampleMin bytes does not count.
func (w *Window) consume(n, sampleMin int, period func() time.Duration) (growth int) {
	if !w.canGrowTo(w.sizeMax) {
		return 0
	}
	if w.sample.since.IsZero() {
		w.sample.since = time.Now()
	}
	if w.sample.bytes += n; w.sample.bytes < max(w.size/2, sampleMin) {
		return 0
	}
	now := time.Now()
	isFast := now.Sub(w.sample.since).Seconds()*float64(w.size) < period().Seconds()*float64(w.sample.bytes)
	w.sample = sample{since: now}
	if !isFast {
		return 0
	}
	return w.request(4 * w.size)
}

// request is growTo for a transfer that has shown its need. It counts a refusal.
func (w *Window) request(size int) (growth int) {
	if growth = w.growTo(size, growthDivisor); growth == 0 && w.ledger.refusals != nil {
		w.ledger.refusals.Add(1)
	}
	return growth
}

func (w *Window) growTo(size, divisor int) (growth int) {
	growth = min(size, w.sizeMax) - w.size
	withGarbage := growth + growth/4
	if !w.ledger.grant(w.holder, withGarbage, divisor) {
		return 0
	}
	w.size += growth
	w.grantedBytes += withGarbage
	return growth
}

// Close returns the grants. The window grows no more.
func (w *Window) Close() {
	if w.grantedBytes > 0 {
		w.ledger.release(&w.ledger.granted, w.holder, w.grantedBytes)
	}
	w.ledger, w.grantedBytes = nil, 0
}
