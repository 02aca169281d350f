package origin

// busy.go lets a TLS handshake outlast Config.DialTimeout. Many servers leave the handshake to a worker, so a new
// connection waits in the queue in which a request without TLS may wait for Config.HeaderTimeout.
//
// A server that hangs looks the same, and should be left soon. So the wait goes on only while the endpoint answers
// other requests, or while giving up could only produce an error: the workers may be busy with other nodes.

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"sync"
	"time"
)

// handshakeWait is the state of a request that waits for a new connection.
type handshakeWait struct {
	dialer    *dialer
	failover  *failover
	began     time.Time
	responses uint64 // of the endpoint, at the latest check
}

func (d *dialer) newHandshakeWait(f *failover, now time.Time) handshakeWait {
	return handshakeWait{dialer: d, failover: f, began: now, responses: d.responses.Load()}
}

// extension returns how much longer the request may wait. Call it each time that its time is up.
func (w *handshakeWait) extension() time.Duration {
	d := w.dialer
	before := w.responses
	w.responses = d.responses.Load()
	if d.handshakes.Load() == 0 || (w.responses == before && !w.failover.isLastResort()) {
		return 0
	}
	cfg := &d.upstream.cfg
	return max(0, min(cfg.DialTimeout, cfg.HeaderTimeout-time.Since(w.began)))
}

// limit returns a context that ends at the deadline, or after its last extension. Once stop has returned, nothing
// uses the request's failover any more.
func (w *handshakeWait) limit(ctx context.Context, deadline time.Time) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var mu sync.Mutex
	var timer *time.Timer
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(time.Until(deadline), func() {
		mu.Lock()
		defer mu.Unlock()
		if ctx.Err() != nil {
			return
		}
		if more := w.extension(); more > 0 {
			timer.Reset(more)
		} else {
			cancel(context.DeadlineExceeded)
		}
	})
	return ctx, func() {
		mu.Lock()
		defer mu.Unlock()
		timer.Stop()
		cancel(nil)
	}
}

// dialPatiently is dialTLS with u's deadline, which the handshake with a busy endpoint may exceed.
func (d *dialer) dialPatiently(ctx context.Context, u *h1ConnRequest, protocols ...string) (*tls.Conn, error) {
	wait := d.newHandshakeWait(u.failover, time.Now())
	tcp, err := d.dialFor(ctx, u)
	if err != nil {
		return nil, err
	}
	ctx, stop := wait.limit(ctx, u.deadline)
	defer stop()
	c, err := d.handshake(ctx, tcp, u.serverName, protocols)
	if err != nil && errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
		waited := time.Since(wait.began).Round(time.Second)
		return nil, fmt.Errorf("the TLS handshake has not ended after %v: %w", waited, context.DeadlineExceeded)
	}
	return c, err
}
