package certs

// Renewal information (RFC 9773), by which a CA requests an early renewal. Among the nodes with
// the same settings, the best rank for a name polls it.

import (
	"context"
	"time"

	"github.com/mholt/acmez/v3/acme"
)

const (
	adviceScanInterval = 10 * time.Second
	adviceSpacing      = 100 * time.Millisecond // between two requests
	adviceTimeout      = 30 * time.Second
	// The CA's Retry-After replaces adviceInterval, within limits.
	adviceInterval, adviceIntervalMin, adviceIntervalMax = 6 * time.Hour, time.Minute, 24 * time.Hour
)

type advice struct {
	about    revision
	info     acme.RenewalInfo
	nextPoll time.Time
}

func (m *Manager) followAdvice(ctx context.Context) {
	for pause(ctx, adviceScanInterval) {
		s := m.settings.Load()
		for _, r := range m.dueForAdvice(s) {
			if !pause(ctx, adviceSpacing) || m.settings.Load() != s {
				break
			}
			m.pollAdvice(ctx, s, r)
		}
	}
}

func (m *Manager) dueForAdvice(s *settings) (due []*record) {
	m.mu.Lock()
	defer m.mu.Unlock()
	peers, now := m.peersLocked(func(p *peerState) bool { return p.digest == s.digest }), time.Now()
	for k, j := range m.jobs {
		r := m.store.get(k)
		switch {
		case r == nil || !m.manages(s, k.Name) || j.advice.about == r.revision && now.Before(j.advice.nextPoll):
		case now.Sub(r.Obtained) < min(adviceInterval, r.lifetime()/10): // bad advice must not cause a loop of orders
		case rank(m.node.Name, peers, k.Name) == 0:
			due = append(due, r)
		}
	}
	return due
}

func (m *Manager) pollAdvice(ctx context.Context, s *settings, r *record) {
	ctx, cancel := context.WithTimeout(ctx, adviceTimeout)
	defer cancel()
	info, err := m.ca.renewalInfo(ctx, s, r)
	wait := adviceInterval
	if info.RetryAfter != nil {
		wait = min(max(time.Until(*info.RetryAfter), adviceIntervalMin), adviceIntervalMax)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	j := m.jobs[r.key]
	if j == nil {
		return
	}
	if j.advice.about == r.revision && (err != nil || info.SameWindow(j.advice.info)) {
		info = j.advice.info // keep the time that was drawn from the window
	}
	j.advice = advice{about: r.revision, info: info, nextPoll: time.Now().Add(wait)}
	if j.dueAt(s, r).Before(time.Now().Add(scanIntervalMax)) {
		m.wake()
	}
}
