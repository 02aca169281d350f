package origin

// lasting.go handles responses that stay open: WebSockets, event streams and gRPC calls.
// Once the origin has answered with one, silence is no stall, and the exchange counts in
// Config.Lasting instead of Connections and Concurrency.

import (
	"net/http"
	"sync"
	"time"

	"edgecdn/pool"
	"edgecdn/relay"
)

// lastingBody is a response body of either protocol.
type longLivedBody interface {
	// makeLasting is called before the first Read. uncount says that a connection of its own
	// no longer counts in Config.Connections.
	markLongLived(uncount bool)
}

// LastingCount counts the lasting exchanges of an origin. No client gets all places.
type LongLivedCounter struct {
	mu      sync.Mutex
	shares  pool.Shares
	refused uint64
}

// Load returns how many are open and how many were refused.
func (l *LongLivedCounter) Load() (open int, refused uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.shares.Busy(), l.refused
}

// take takes one of most places for a client; 0 is no limit.
func (l *LongLivedCounter) acquire(client uint64, limit int) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	user := pool.User{Client: client}
	if limit > 0 && !l.shares.Allows(user, limit) {
		l.refused++
		err := errorf(KindConnectionLimit, "the limit of %d long-lived connections, or one client's share of it, is reached", limit)
		err.retryAfter = time.Second
		return err
	}
	l.shares.Take(user)
	return nil
}

func (l *LongLivedCounter) release(client uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shares.Release(pool.User{Client: client})
}

// checkLasting refuses a gRPC call before it is sent where the limit is reached. Once it is
// answered it may have had its effect, and is not refused.
func (c *call) checkLongLivedLimit() error {
	if !c.grpc {
		return nil
	}
	count := &c.up.stats.Lasting
	err := count.acquire(c.user.Client, c.up.cfg.Lasting)
	if err == nil {
		count.release(c.user.Client)
	}
	return err
}

// beginLasting makes the exchange a lasting one if its response says so.
func (c *call) beginLongLived(t *attempt) error {
	body, ok := t.resp.Body.(longLivedBody)
	if !ok || c.Method == http.MethodHead {
		return nil
	}
	limit := c.up.cfg.Lasting
	switch relay.KindOf(t.resp.StatusCode, t.headerValue("Content-Type"), c.grpc) {
	case 0:
		return nil
	case relay.GRPC:
		limit = 0 // checkLasting has admitted it
	}
	return c.markLongLived(t, body, limit)
}

// AllowSilence makes the response a long-lived one; see relay.AllowSilence.
func (a *responseBody) AllowSilence() {
	if body, ok := a.ReadCloser.(longLivedBody); ok && a.err == nil && !a.t.longLived.Load() {
		_ = a.c.markLongLived(a.t, body, a.c.up.cfg.Lasting) // at the limit it stays an ordinary response
	}
}

func (c *call) markLongLived(t *attempt, body longLivedBody, limit int) error {
	if err := c.up.stats.Lasting.acquire(c.user.Client, limit); err != nil {
		return err
	}
	t.longLived.Store(true)
	body.markLongLived(c.up.cfg.Lasting > 0)
	if c.up.cfg.Lasting > 0 {
		t.lease.ReleaseSlot()
	}
	return nil
}

// field returns the first value of a field of the response.
func (t *attempt) headerValue(name string) string {
	if t.resp.Header == nil {
		return firstValue(t.fields, name)
	}
	return t.resp.Header.Get(name)
}

// headerTimeout returns how long the response's header may take. Servers of events often
// send it with the first event.
func (m *message) headerTimeout(cfg *Config) time.Duration {
	if m.acceptsEvents {
		return cfg.EventsHeaderTimeout
	}
	return cfg.HeaderTimeout
}

func (b *h2Body) markLongLived(bool) { b.longLived = true }

func (t *h1Tunnel) markLongLived(uncount bool) { t.x.markLongLived(uncount) }

func (x *h1Transaction) markLongLived(uncount bool) {
	x.longLived, x.uncounted = true, uncount
	if uncount {
		x.client.pool.releaseSlot(x.connRequest.User)
	}
}
