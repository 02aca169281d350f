package certs

// ari.go polls ACME Renewal Information (ARI, RFC 9773), through which a CA can request early renewal.
// For each name, the two top-ranked of the nodes with the same settings poll: one may not reach the CA.

import (
	"context"
	"errors"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"edgecdn/internal/wait"
)

const (
	ariPollers      = 2
	ariScanInterval = 10 * time.Second
	ariSpacing      = 100 * time.Millisecond // between two requests
	ariTimeout      = 30 * time.Second
	// The CA's Retry-After overrides ariInterval, clamped to the minimum and maximum.
	ariInterval, ariIntervalMin, ariIntervalMax = 6 * time.Hour, time.Minute, 24 * time.Hour
)

type ariState struct {
	revision revision
	info     acme.RenewalInfo
	nextPoll time.Time
}

func (m *Manager) runARIPoller(ctx context.Context) {
	for wait.For(ctx, ariScanInterval) {
		s, warned := m.settings.Load(), false
		for _, r := range m.dueForARI(s) {
			if !wait.For(ctx, ariSpacing) || m.settings.Load() != s {
				break
			}
			err := m.pollARI(ctx, s, r)
			if err == nil || errors.Is(err, acme.ErrUnsupported) || ctx.Err() != nil {
				continue
			}
			if m.stats.RenewalInfoFailures.Add(1); !warned {
				m.log.Warn("cannot ask the CA whether a certificate must be replaced early", "name", r.Name, "error", printable(err.Error()))
			}
			warned = true
		}
	}
}

func (m *Manager) dueForARI(s *settings) (due []*record) {
	m.mu.Lock()
	defer m.mu.Unlock()
	peers, now := m.peersLocked(func(p *peerState) bool { return p.settingsDigest == s.digest }), time.Now()
	for k, j := range m.jobs {
		r := m.store.get(k)
		switch {
		case r == nil || !m.manages(s, k.Name) || j.ari.revision == r.revision && now.Before(j.ari.nextPoll):
		case now.Sub(r.Obtained) < min(ariInterval, r.lifetime()/10): // a bad ARI response must not cause a renewal loop
		case peersAheadOf(m.node.Name, peers, k.Name) < ariPollers:
			due = append(due, r)
		}
	}
	return due
}

func (m *Manager) pollARI(ctx context.Context, s *settings, r *record) error {
	ctx, cancel := context.WithTimeout(ctx, ariTimeout)
	defer cancel()
	info, err := m.ca.renewalInfo(ctx, s, r)
	delay := ariInterval
	if info.RetryAfter != nil {
		delay = min(max(time.Until(*info.RetryAfter), ariIntervalMin), ariIntervalMax)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	j := m.jobs[r.key]
	if j == nil {
		return err
	}
	if j.ari.revision == r.revision && (err != nil || info.SameWindow(j.ari.info)) {
		info = j.ari.info // keep the random time already chosen in the window
	}
	j.ari = ariState{revision: r.revision, info: info, nextPoll: time.Now().Add(delay)}
	if j.dueAt(s, r).Before(time.Now().Add(scanIntervalMax)) {
		m.wake()
	}
	return err
}
