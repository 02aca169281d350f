// Package grant promises a node's memory before it is used.
//
// Work is admitted if the price of its small buffers fits its share. A buffer grows only by a grant. Without a grant a
// transfer is slower, so no transfer has to be ended. One Ledger has all promises, and package share's rule decides on each.
package grant

import (
	"math"
	"sync"
	"sync/atomic"

	"edgecdn/internal/machine"
	"edgecdn/internal/share"
)

const (
	// Memory is plentiful while plentifulBytes are free. That leaves room for what a large start can take unpromised:
	// the windows of long-lived exchanges, and the unsent data of closed sockets.
	plentifulBytes = 512 << 20
	// Grants take at most 1/growthDivisor of the memory. First grants stop at half of that, because they do not show that
	// the transfer needs them. Those that may last for hours stop at half again.
	growthDivisor, firstGrantDivisor, lastingGrantDivisor = 4, 8, 16
	// unmeasuredBytes are free until the first measurement. The rule multiplies them.
	unmeasuredBytes = math.MaxInt / 16
)

// Holder is a client, and the name of an origin or another group.
type Holder = share.Holder[string]

// Price is what admission sets aside, in bytes. Like the headroom, it includes a quarter more for garbage.
type Price struct {
	Bytes int
	// SocketBytes are added where the kernel's socket buffers count against the node's memory.
	SocketBytes int
	// IsLenient is set for work that may take half of what a share keeps free.
	IsLenient bool
}

// Ledger records what has been promised to whom. The zero value has unlimited memory, and is safe for concurrent use.
type Ledger struct {
	isLow, isScarce, countsSockets atomic.Bool
	refusals                       *atomic.Uint64 // of grants; may be nil

	mu             sync.Mutex
	work           share.Ledger[string] // the prices of requests and sessions
	connections    share.Ledger[string] // the prices of idle connections
	granted        share.Ledger[string] // the larger windows
	measured       *machine.Headroom    // nil until Measure
	promisedBefore int                  // at that measurement
}

// CountIn names the counters of the holders of work, and of refused grants. Call it before any other method.
func (l *Ledger) CountIn(holders *share.Stats, refusedGrants *atomic.Uint64) {
	l.work.Stats, l.refusals = holders, refusedGrants
}

// Measure takes a measurement, and returns what is neither used nor promised. That may be negative.
func (l *Ledger) Measure(headroom machine.Headroom) (free int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.measured, l.promisedBefore = &headroom, l.promised()
	l.isLow.Store(l.free() < 0)
	l.isScarce.Store(l.free() < plentifulBytes)
	l.countsSockets.Store(headroom.IncludesSockets)
	return int64(l.free())
}

// promised is called with l.mu held.
func (l *Ledger) promised() int { return l.work.Used() + l.connections.Used() + l.granted.Used() }

// heldBy returns what h's client holds plus what its group holds. The caller must hold l.mu.
func (l *Ledger) heldBy(h Holder) int {
	ofClient := l.work.HeldBy(h.Client) + l.granted.HeldBy(h.Client)
	return ofClient + l.work.HeldByGroup(h.Group) + l.connections.HeldByGroup(h.Group) + l.granted.HeldByGroup(h.Group)
}

// free includes what the memory cache would give back, and omits the promises that the measurement does not show yet.
// The caller must hold l.mu.
func (l *Ledger) free() int {
	if l.measured == nil {
		return unmeasuredBytes
	}
	unseen := l.promised() - min(int(l.measured.Held), l.promisedBefore)
	return int(l.measured.Bytes+l.measured.Reclaimable) - max(unseen, 0)
}

// IsLow reports whether nothing was free at the last measurement.
func (l *Ledger) IsLow() bool { return l.isLow.Load() }

// IsPlentiful reports whether so much is free that transfers may start with large buffers.
func (l *Ledger) IsPlentiful() bool { return !l.isScarce.Load() }

// BytesOf returns what a price amounts to on this node.
func (l *Ledger) BytesOf(p Price) int {
	if l.countsSockets.Load() {
		return p.Bytes + p.SocketBytes
	}
	return p.Bytes
}

// Admit promises a price to h if the verdict is share.Allowed. It returns the price's bytes in either case.
func (l *Ledger) Admit(h Holder, p Price) (bytes int, verdict share.Verdict) {
	bytes = l.BytesOf(p)
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.fits(h, bytes, p.IsLenient):
		l.promise(&l.work, h, bytes)
		return bytes, share.Allowed
	case l.free() <= bytes:
		return bytes, share.Full
	}
	return bytes, share.OverShare
}

// fits reports whether h is within its share with bytes more. The caller must hold l.mu.
func (l *Ledger) fits(h Holder, bytes int, isLenient bool) bool {
	held := l.heldBy(h)
	if isLenient {
		held /= 2
	}
	return share.Allows(held, l.free()-bytes)
}

// promise is called with l.mu held. Plenty ends at once, because a burst can be over before the next measurement.
func (l *Ledger) promise(part *share.Ledger[string], h Holder, bytes int) {
	part.Take(h, bytes)
	if bytes > 0 && l.free() < plentifulBytes {
		l.isScarce.Store(true)
	}
}

// Add promises bytes more to h, whatever its share. bytes may be negative.
func (l *Ledger) Add(h Holder, bytes int) {
	if bytes == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.promise(&l.work, h, bytes)
}

// Release undoes Admit or Add.
func (l *Ledger) Release(h Holder, bytes int) { l.Add(h, -bytes) }

// Promised returns the bytes that have been promised to a group, with its connections and grants.
func (l *Ledger) Promised(group string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.heldBy(Holder{Group: group})
}

// grant promises bytes to a larger window until release, unless all grants would then exceed 1/divisor of the memory.
func (l *Ledger) grant(h Holder, bytes, divisor int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.granted.Check(h, bytes, (l.free()+l.promised())/divisor) != share.Allowed || !l.fits(h, bytes, false) {
		return false
	}
	l.promise(&l.granted, h, bytes)
	return true
}

// admitConnection promises an idle connection's price to a group. It is lenient, and checks no share unless isChecked.
func (l *Ledger) admitConnection(group string, bytes int, isChecked bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if isChecked && !l.fits(Holder{Group: group}, bytes, true) {
		return false
	}
	l.promise(&l.connections, Holder{Group: group}, bytes)
	return true
}

func (l *Ledger) release(part *share.Ledger[string], h Holder, bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	part.Release(h, bytes)
}
