package gate

// overload.go refuses some new TLS connections while they arrive faster than the processors can
// complete handshakes. Otherwise the backlog grows until every client has given up before its turn.

import (
	"sync"
	"time"
)

const (
	// A backlog is a series of handshakes that waited backlogWait for a processor, each of which
	// arrived at most backlogGap after the turn of the one before. Overload is such a series of refusals.
	backlogWait = 500 * time.Millisecond
	backlogGap  = 300 * time.Millisecond
	// A backlog is overload once it has lasted overloadAfter, if the mean wait has not shrunk from one
	// backlogPeriod to the next, among handshakes that arrived burstSpan or more after its first.
	overloadAfter = 2500 * time.Millisecond
	backlogPeriod = 500 * time.Millisecond
	burstSpan     = time.Second
	// overloadWait is the longest wait that is served during overload. It exceeds the 100 ms period
	// of a CPU quota, in which even a small load may have to wait.
	overloadWait = 200 * time.Millisecond
)

// backlog tells overload from a burst, whose connections arrive together, and from a pause, after
// which the wait shrinks. The zero value is ready.
type backlog struct {
	mu sync.Mutex
	// Of the first handshake in the backlog: when it arrived and when its turn came.
	firstArrival, firstTurn time.Time
	lastTurn, lastRefusal   time.Time
	period                  turns
	previousWait            time.Duration // the mean of the period before
}

// turns sums up the handshakes of a period. Single waits say little: the scheduler leaves some
// goroutines waiting for seconds while later ones run.
type turns struct {
	began           time.Time
	count           int
	waits, arrivals time.Duration // arrivals are counted from firstArrival
}

// refuses records a handshake whose turn has come after a wait, and reports whether to refuse it.
func (b *backlog) refuses(now time.Time, wait time.Duration) bool {
	if wait <= overloadWait {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.overloadedAt(now.Add(-wait)) || wait >= backlogWait && b.persists(now, wait) {
		b.lastRefusal, b.lastTurn = now, time.Time{} // the next overload needs a backlog of its own
		return true
	}
	return false
}

// overloadedAt reports whether a handshake arrived before the end of the latest overload.
func (b *backlog) overloadedAt(arrival time.Time) bool {
	return arrival.Before(b.lastRefusal.Add(backlogGap))
}

// persists adds a handshake to the backlog, or begins a new one. It reports whether the backlog has
// failed to shrink.
func (b *backlog) persists(now time.Time, wait time.Duration) bool {
	arrival := now.Add(-wait)
	if arrival.Sub(b.lastTurn) > backlogGap {
		b.firstArrival, b.firstTurn, b.period = arrival, now, turns{began: now}
	}
	b.lastTurn = now
	p := &b.period
	p.count, p.waits, p.arrivals = p.count+1, p.waits+wait, p.arrivals+arrival.Sub(b.firstArrival)
	if now.Sub(p.began) < backlogPeriod {
		return false
	}
	meanWait, meanArrival := p.waits/time.Duration(p.count), p.arrivals/time.Duration(p.count)
	shrinks := meanWait < b.previousWait
	b.previousWait, b.period = meanWait, turns{began: now}
	return !shrinks && meanArrival >= burstSpan && now.Sub(b.firstTurn) >= overloadAfter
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
	return !r.backlog.overloadedAt(time.Now().Add(-overloadWait)) || r.refuse(Overloaded)
}
