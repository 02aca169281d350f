package gate

// overload.go refuses some new TLS connections while they arrive faster than the processors can
// complete handshakes. Otherwise the backlog grows until every client has given up before its turn.

import (
	"sync"
	"time"
)

const (
	// A backlog is a series of handshakes that waited backlogWait for a processor, each of which
	// arrived at most backlogGap after the turn of the one before.
	backlogWait = 500 * time.Millisecond
	backlogGap  = 500 * time.Millisecond
	// overloadAfter is how long a backlog must last, and keep growing, to count as overload.
	// Overload ends after the same time without a refusal.
	overloadAfter = time.Second
	// overloadWait is the longest wait that is served during overload. It exceeds the 100 ms period
	// of a CPU quota, in which even a small load may have to wait.
	overloadWait = 200 * time.Millisecond
)

// backlog tells overload from a burst, whose connections arrive together, and from a paused
// machine, after which the wait shrinks. The zero value is ready.
type backlog struct {
	mu sync.Mutex
	// Of the first handshake in the backlog: when it arrived and when its turn came.
	firstArrival, firstTurn time.Time
	lastTurn                time.Time
	longestWait             time.Duration
	overloadEnds            time.Time
}

// refuses records a handshake whose turn has come after a wait, and reports whether to refuse it.
func (b *backlog) refuses(now time.Time, wait time.Duration) bool {
	if wait <= overloadWait {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	overloaded := now.Before(b.overloadEnds) || wait >= backlogWait && b.keepsGrowing(now, wait)
	if overloaded {
		b.overloadEnds = now.Add(overloadAfter)
	}
	return overloaded
}

// keepsGrowing adds a handshake to the backlog, or begins a new one.
func (b *backlog) keepsGrowing(now time.Time, wait time.Duration) bool {
	arrival := now.Add(-wait)
	if arrival.Sub(b.lastTurn) > backlogGap {
		b.firstArrival, b.firstTurn, b.longestWait = arrival, now, 0
	}
	b.lastTurn, b.longestWait = now, max(b.longestWait, wait)
	shrinks := wait < b.longestWait-b.longestWait/10
	return !shrinks && now.Sub(b.firstTurn) >= overloadAfter && arrival.Sub(b.firstArrival) >= overloadAfter
}

// AdmitHandshake is called when the turn of a handshake over TCP has come, with the time that it has
// waited for a processor. If it returns false, the connection must be refused; it has been counted.
func (r *Connections) AdmitHandshake(waited time.Duration) bool {
	return !r.backlog.refuses(time.Now(), waited) || r.refuse(Overloaded)
}

// AdmitQUICHandshake refuses all of QUIC during overload, so that browsers use TCP. quic-go does not
// show how long a packet has waited, so QUIC neither begins overload nor prolongs it.
func (r *Connections) AdmitQUICHandshake() bool {
	r.backlog.mu.Lock()
	defer r.backlog.mu.Unlock()
	return !time.Now().Before(r.backlog.overloadEnds) || r.refuse(Overloaded)
}
