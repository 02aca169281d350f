package h1

// watch.go notices that a client goes away while a handler works.

import (
	"context"
	"errors"
	"os"
	"time"
)

// watchAfter is how long a handler may work before somebody looks: most are done
// by then.
const watchDelay = 10 * time.Millisecond

// watch reads ahead once the body of a request has ended. What comes is kept for
// the next request; the end of the connection ends the request's context.
type watch struct {
	c      *conn
	cancel context.CancelFunc

	// Guarded by the connection's looking.
	started bool
	done    chan struct{} // closed when nobody reads; nil before the timer has fired
	stopped bool
}

func (w *watch) start() {
	c := w.c
	c.watchMu.Lock()
	defer c.watchMu.Unlock()
	if w.stopped || w.started {
		return
	}
	w.started, c.pendingWatch = true, w
	if c.watchTimer == nil {
		c.watchTimer = time.AfterFunc(watchDelay, c.runWatch)
	} else {
		c.watchTimer.Reset(watchDelay)
	}
}

// lookOut is the timer's. It may come late, for the next watch; that looks early then.
func (c *conn) runWatch() {
	c.watchMu.Lock()
	w := c.pendingWatch
	c.pendingWatch = nil
	if w == nil {
		c.watchMu.Unlock()
		return
	}
	w.done = make(chan struct{})
	c.setReadDeadline(time.Time{})
	c.watchMu.Unlock()
	defer close(w.done)
	for c.makeSpace(inBufferBytes) == nil { // else so much is waiting that nobody looks further
		err := c.read()
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
		if err != nil {
			c.clientGone = true
			c.engine.stats.ClientsGone.Add(1)
			w.cancel()
			return
		}
	}
}

// stop ends the watch; the connection's input is the caller's again.
func (w *watch) stop() {
	c := w.c
	c.watchMu.Lock()
	if c.pendingWatch == w {
		c.pendingWatch = nil
		c.watchTimer.Stop()
	}
	w.stopped = true
	done := w.done
	c.watchMu.Unlock()
	if done == nil {
		return
	}
	c.setReadDeadline(time.Unix(1, 0)) // wakes it
	<-done
	c.setReadDeadline(time.Time{})
}
