package pool

// frozen.go tells leases when their endpoint is frozen: it is down, and its health checks time out. An endpoint
// that answers them with an error, or refuses connections, is probably draining and will finish its responses.

import (
	"context"
	"slices"
)

// freeze signals that an endpoint has become frozen. Pool.mu guards it.
type freeze struct {
	frozen bool
	ctx    context.Context // ends when frozen becomes true; nil until a lease waits for that
	cancel context.CancelFunc
}

func (f *freeze) set(frozen bool) {
	if f.frozen = frozen; frozen && f.ctx != nil {
		f.cancel()
		f.ctx = nil
	}
}

// AfterFreeze calls f in its own goroutine when a health check next finds the endpoint frozen. stop cancels
// that. It is nil if there are no health checks, or no other endpoints.
func (l *Lease) AfterFreeze(f func()) (stop func() bool) {
	p, freeze := l.pool, &l.endpoint.freeze
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cfg.Health.Type == HealthOff || len(p.endpoints) < 2 {
		return nil
	}
	if freeze.ctx == nil {
		freeze.ctx, freeze.cancel = context.WithCancel(context.Background())
	}
	return context.AfterFunc(freeze.ctx, f)
}

// ShouldFailOver reports whether the endpoint is frozen, and one that is not in avoid is in good order.
func (l *Lease) ShouldFailOver(avoid []string) bool {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return l.endpoint.freeze.frozen && slices.ContainsFunc(l.pool.endpoints, func(e *endpoint) bool {
		return e.isInService() && e.probeErr == "" && !slices.Contains(avoid, e.address)
	})
}
