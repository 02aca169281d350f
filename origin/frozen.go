package origin

// frozen.go ends a shared fetch that waits for a frozen endpoint, so that another endpoint can take over. Silence
// alone proves nothing: the origin may be slow, and a second request would make it slower.

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/internal/resend"
)

// frozenSilence is how long a fetch must have waited for a frozen endpoint before it is ended.
const frozenSilence = time.Second

var errFrozen = errors.New("the endpoint answers neither this request nor its health checks")

// freezeWatch is the state of an attempt that is ended if its endpoint freezes. A nil one does nothing.
type freezeWatch struct {
	waitingSince atomic.Pointer[time.Time] // nil unless the attempt waits for the header or for bytes

	mu        sync.Mutex
	hasHeader bool
	retried   bool // it was ended before the header, and its retry is paid for
}

// watchForFreeze gives an attempt a freezeWatch, if other clients may come to wait for it.
func (c *call) watchForFreeze(t *attempt) {
	shared := c.From.Shared
	if shared == nil {
		return
	}
	up, tried, w := c.upstream, c.hint.Avoid, new(freezeWatch)
	mayRetry := !up.cfg.Retries.Off && c.resendable && c.attempts <= *up.cfg.Retries.Max && !c.retriedAfterTimeout && !resend.Forbidden(c.Context())
	mayEnd := func() bool {
		if since := w.waitingSince.Load(); since == nil || time.Since(*since) < frozenSilence || !t.lease.ShouldFailOver(tried) {
			return false
		}
		if w.hasHeader {
			return shared.Storing.Load() && !t.longLived.Load()
		}
		w.retried = mayRetry && up.retryBudget.trySpend(time.Now())
		return w.retried
	}
	var check func()
	check = func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		switch {
		case t.ctx.Err() != nil:
		case mayEnd():
			shared.Ended.Add(1)
			t.cancel()
		default:
			time.AfterFunc(frozenSilence, check)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if stop := t.lease.AfterFreeze(check); stop != nil {
		t.makeCancelable()
		cancel := t.cancel
		t.watch, t.cancel = w, func() { stop(); cancel() }
		w.waitingSince.Store(&t.start)
	}
}

func (w *freezeWatch) beginWait() {
	if w != nil {
		w.waitingSince.Store(new(time.Now()))
	}
}

func (w *freezeWatch) endWait() {
	if w != nil {
		w.waitingSince.Store(nil)
	}
}

// endHeaderWait reports whether the attempt was ended before its header, and must be retried.
func (w *freezeWatch) endHeaderWait() (retried bool) {
	if w == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.endWait()
	w.hasHeader = true
	return w.retried
}
