package certs

// The backoff is per name. A failure that affects all names, such as an account's rate limit, would
// still send thousands of orders to the CA in a row. So the node also throttles all its orders.

import (
	"errors"
	"time"
)

const (
	throttleThreshold = 8
	throttlePause     = 30 * time.Second
)

// throttle pauses automatic orders, but not those of operators. It is guarded by Manager.mu.
type throttle struct {
	failures    int // failures not specific to a name; any other outcome subtracts one
	pausedUntil time.Time
}

// recordOutcome updates the throttle. Only failures that are not specific to a name count.
func (m *Manager) recordOutcome(o *order, err error) {
	_, unavailable := errors.AsType[unavailableError](err)
	general := unavailable || err != nil && m.awaitingSeeds()
	m.mu.Lock()
	defer m.mu.Unlock()
	t := &m.throttle
	if o.isFirstOnDemand {
		t = &m.demands.throttle
	}
	if !general {
		*t = throttle{failures: max(t.failures-1, 0)}
		return
	}
	if t.failures = min(t.failures+1, throttleThreshold); t.failures == throttleThreshold {
		t.pausedUntil = time.Now().Add(throttlePause)
	}
}
