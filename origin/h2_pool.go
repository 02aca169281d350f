package origin

// h2_pool.go keeps the HTTP/2 connections to one endpoint. A connection takes as many requests as the
// endpoint allows, then another is dialed, up to the limit. Further requests wait in a queue. One
// connection is dialed at a time, since it may serve all that wait.
//
// A large body fills the socket buffers of its connection, and everything else on it waits behind that.
// So requests avoid such connections, and a spare one is dialed in the background when none is left.

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// h2Conn is an HTTP/2 connection. While it is new it carries only one request, because the endpoint's
// stream limit may not be known yet.
type h2Conn struct {
	*http.ClientConn
	created     time.Time
	gotResponse atomic.Bool  // a response has arrived
	bulkStreams atomic.Int32 // number of streams with a large body
}

const (
	// newConnPeriod is how long a connection without a response counts as new.
	newConnPeriod = 100 * time.Millisecond
	// bulkBodyBytesMin is the size from which a body is large.
	bulkBodyBytesMin = 1 << 20
	// spareRetryDelay is how long to wait after a failure before dialing a spare connection again.
	spareRetryDelay = 5 * time.Second
)

type h2Pool struct {
	maxConns    int
	dial        func(ctx context.Context) (*http.ClientConn, error)
	dialTimeout time.Duration

	mu      sync.Mutex
	conns   []*h2Conn
	dialing bool
	retired bool

	cancelSpareDial   context.CancelFunc // cancels the latest dial of a spare connection
	spareDialFailedAt time.Time

	// waitersMu is a separate lock, since connections may trigger wakeWaiter while mu is held.
	waitersMu sync.Mutex
	waiters   []chan struct{} // each wakes one queued request to try again
	pollTimer *time.Timer     // nil once the queue has emptied
}

// waiterPollInterval is how often the first queued request retries: net/http may report only the first
// of several changes in quick succession.
const waiterPollInterval = 5 * time.Millisecond

// get returns a connection with a stream reserved for one request.
func (p *h2Pool) get(ctx context.Context) (*h2Conn, error) {
	if c, dial := p.tryReserve(); c != nil {
		return c, nil
	} else if dial {
		return p.dialAndAdd(ctx, false)
	}
	wake := make(chan struct{}, 1)
	wake <- struct{}{} // a stream may have become free just now
	p.waitersMu.Lock()
	p.waiters = append(p.waiters, wake)
	if p.pollTimer == nil {
		p.pollTimer = time.AfterFunc(waiterPollInterval, p.poll)
	}
	p.waitersMu.Unlock()
	defer func() {
		p.waitersMu.Lock()
		p.waiters = slices.DeleteFunc(p.waiters, func(l chan struct{}) bool { return l == wake })
		p.waitersMu.Unlock()
		p.wakeWaiter() // there may be capacity for the next waiter too
	}()
	for {
		select {
		case <-wake:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if c, dial := p.tryReserve(); c != nil {
			return c, nil
		} else if dial {
			return p.dialAndAdd(ctx, false)
		}
	}
}

// poll wakes the first waiter, and reschedules itself while the queue is not empty.
func (p *h2Pool) poll() {
	p.wakeWaiter()
	p.waitersMu.Lock()
	defer p.waitersMu.Unlock()
	if len(p.waiters) == 0 {
		p.pollTimer = nil
		return
	}
	p.pollTimer.Reset(waiterPollInterval)
}

// wakeWaiter makes the first queued request try again.
func (p *h2Pool) wakeWaiter() {
	p.waitersMu.Lock()
	defer p.waitersMu.Unlock()
	if len(p.waiters) > 0 {
		select {
		case p.waiters[0] <- struct{}{}:
		default: // already signaled
		}
	}
}

// tryReserve reserves a stream on a connection, or reports that the caller must dial one. With neither
// result, the caller must wait.
func (p *h2Pool) tryReserve() (c *h2Conn, dial bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns = slices.DeleteFunc(p.conns, func(c *h2Conn) bool { return c.Err() != nil && c.InFlight() == 0 })
	settling := false
	for _, bulk := range []bool{false, true} {
		for _, c := range p.conns {
			switch {
			case !bulk && c.bulkStreams.Load() > 0:
			case !c.gotResponse.Load() && time.Since(c.created) < newConnPeriod && c.InFlight() > 0:
				settling = true
			case c.Reserve() == nil:
				if bulk {
					p.ensureSpareConnLocked()
				}
				return c, false
			}
		}
	}
	dial = !p.dialing && !settling && len(p.conns) < p.maxConns
	p.dialing = p.dialing || dial
	return nil, dial
}

// ensureSpareConn dials in the background if all connections carry large bodies.
func (p *h2Pool) ensureSpareConn() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ensureSpareConnLocked()
}

func (p *h2Pool) ensureSpareConnLocked() {
	free := func(c *h2Conn) bool { return c.bulkStreams.Load() == 0 && c.Err() == nil }
	if p.dialing || p.retired || len(p.conns) >= p.maxConns || time.Since(p.spareDialFailedAt) < spareRetryDelay || slices.ContainsFunc(p.conns, free) {
		return
	}
	ctx, stop := context.WithTimeout(context.Background(), p.dialTimeout)
	p.dialing, p.cancelSpareDial = true, stop
	go func() {
		defer stop()
		_, _ = p.dialAndAdd(ctx, true) // requests share the other connections meanwhile
		p.closeUnused()
	}()
}

// dialAndAdd dials a connection, and reserves a stream on it unless it is a spare.
func (p *h2Pool) dialAndAdd(ctx context.Context, spare bool) (*h2Conn, error) {
	cc, err := p.dial(ctx)
	var c *h2Conn
	p.mu.Lock()
	p.dialing = false
	if err == nil {
		c = &h2Conn{ClientConn: cc, created: time.Now()}
		p.conns = append(p.conns, c)
		if !spare {
			err = c.Reserve()
		}
	} else if spare {
		p.spareDialFailedAt = time.Now()
	}
	p.mu.Unlock()
	if cc != nil {
		cc.SetStateHook(p.onStateChange)
	}
	p.wakeWaiter()
	return c, err
}

// onStateChange is called by net/http when a connection gains capacity or closes.
func (p *h2Pool) onStateChange(*http.ClientConn) {
	go func() { // the caller may be tryReserve, which holds mu
		p.closeUnused()
		p.wakeWaiter()
	}()
}

// closeUnused closes the idle connections of a retired pool.
func (p *h2Pool) closeUnused() {
	p.mu.Lock()
	var unused []*h2Conn
	if p.retired {
		p.conns = slices.DeleteFunc(p.conns, func(c *h2Conn) bool {
			idle := c.InFlight() == 0
			if idle {
				unused = append(unused, c)
			}
			return idle
		})
	}
	p.mu.Unlock()
	for _, c := range unused {
		_ = c.Close() // it has no streams
	}
}

func (p *h2Pool) retire() {
	p.mu.Lock()
	p.retired = true
	if p.cancelSpareDial != nil {
		p.cancelSpareDial()
	}
	p.mu.Unlock()
	p.closeUnused()
}
