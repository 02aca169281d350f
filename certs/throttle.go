package certs

// The backoff is per name. A cause that affects all names, such as an account's rate limit, would
// still send thousands of them to the CA one after the other, so the node slows down as a whole.

import (
	"errors"
	"time"
)

const (
	throttleThreshold = 8
	throttlePause     = 30 * time.Second
)

// throttle is guarded by Manager.mu. It does not delay operators.
type throttle struct {
	failures int // each other outcome subtracts one
	until    time.Time
}

// noteOutcome counts the failures that are not the fault of a name.
func (m *Manager) recordOutcome(err error) {
	_, unavailable := errors.AsType[unavailableError](err)
	general := unavailable || err != nil && m.isolated()
	m.mu.Lock()
	defer m.mu.Unlock()
	t := &m.throttle
	if !general {
		*t = throttle{failures: max(t.failures-1, 0)}
		return
	}
	if t.failures = min(t.failures+1, throttleThreshold); t.failures == throttleThreshold {
		t.until = time.Now().Add(throttlePause)
	}
}
