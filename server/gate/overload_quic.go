package gate

// overload_quic.go refuses some new QUIC connections while they arrive faster than the processors can
// complete handshakes.
//
// Handshakes wait for a processor here, and not in the scheduler's queue. There they would delay the
// goroutines that read the socket by seconds, so that the node could neither notice nor refuse arrivals.

import (
	"runtime"
	"sync"
	"time"
)

const (
	// quicQueuePerCore is the number of queued handshakes per core that keeps the processors busy. That
	// many may enter the scheduler's queue at a time, and are still admitted during overload.
	quicQueuePerCore = 4
	// A QUIC backlog is an unbroken series of handshakes that each waited quicLongWait for a processor.
	// It becomes overload after quicOverloadAfter.
	quicLongWait, quicOverloadAfter = 100 * time.Millisecond, 2 * time.Second
	// Refusals keep waits short, so each refusal extends the overload by quicOverloadExtension. This
	// requires a handshake to have waited quicBusyWait within that time; otherwise a few slow clients
	// could keep an idle node overloaded.
	quicOverloadExtension, quicBusyWait = time.Second, time.Millisecond
)

// AdmitQUICHandshake reports whether a new QUIC connection may proceed. If not, it counts a refusal,
// and the caller must refuse the connection. While TCP handshakes are overloaded it refuses all QUIC
// connections, so that browsers use TCP.
func (r *Connections) AdmitQUICHandshake() bool {
	now := time.Now()
	r.handshakeBacklog.mu.Lock()
	overloaded := r.handshakeBacklog.overloadedAt(now.Add(-maxWaitDuringOverload))
	r.handshakeBacklog.mu.Unlock()
	saturated, paused := r.saturation.refusesQUIC(now)
	if saturated || paused {
		r.quicLoad.declareOverload(now)
	} else if !overloaded && !r.quicLoad.shouldRefuse(now, cap(r.quicTurns)) {
		return true
	}
	if saturated || !paused { // a pause outlasts the overload, and must move no clients in DNS
		r.load.recordRefusal()
	}
	return r.countRefusal(Overloaded)
}

// QueueQUICHandshake counts an admitted QUIC handshake until dequeue is first called: when the server has
// responded to the ClientHello, or the connection has ended.
func (r *Connections) QueueQUICHandshake() (dequeue func()) {
	r.quicLoad.addQueued(1)
	return sync.OnceFunc(func() { r.quicLoad.addQueued(-1) })
}

// AwaitQUICTurn returns when a handshake whose ClientHello has arrived may do its costly work. A turn
// is one pass through the scheduler's queue, so no client can prolong it.
func (r *Connections) AwaitQUICTurn() {
	began := time.Now()
	r.quicLoad.beginWait()
	r.quicTurns <- struct{}{}
	runtime.Gosched()
	<-r.quicTurns
	r.quicLoad.endWait(began, time.Now())
}

// quicLoad detects overload by QUIC handshakes. The zero value is ready to use.
type quicLoad struct {
	mu                    sync.Mutex
	queuedHandshakes      int
	waitingHandshakes     int       // those in AwaitQUICTurn
	backlogBegan          time.Time // zero without a backlog
	lastBusy, overloadEnd time.Time
}

func (l *quicLoad) addQueued(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.queuedHandshakes += n
}

// declareOverload is like backlog.declareOverload.
func (l *quicLoad) declareOverload(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastBusy = now
	l.overloadEnd = now.Add(quicOverloadExtension)
}

func (l *quicLoad) beginWait() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waitingHandshakes++
}

func (l *quicLoad) endWait(began, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waitingHandshakes--
	wait := now.Sub(began)
	if wait >= quicBusyWait {
		l.lastBusy = now
	}
	if wait < quicLongWait || l.waitingHandshakes == 0 {
		l.backlogBegan = time.Time{}
	} else if l.backlogBegan.IsZero() {
		l.backlogBegan = now
	}
}

// shouldRefuse reports whether to refuse an arrival. During overload, queueMax handshakes may be queued.
func (l *quicLoad) shouldRefuse(now time.Time, queueMax int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	begins := !l.backlogBegan.IsZero() && now.Sub(l.backlogBegan) >= quicOverloadAfter
	continues := now.Before(l.overloadEnd) && now.Sub(l.lastBusy) <= quicOverloadExtension
	if l.queuedHandshakes < queueMax || (!begins && !continues) {
		return false
	}
	l.overloadEnd = now.Add(quicOverloadExtension)
	return true
}
