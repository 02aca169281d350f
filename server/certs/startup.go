package certs

// A starting node accepts no clients and places no orders until it has copied its peers' certificates.
// It never waits for a certificate that no node has.

import (
	"sync/atomic"
	"time"
)

// startupWait limits the wait for the member list, and for a peer whose calls fail.
const startupWait = 10 * time.Second

// startup holds flags that are never cleared.
type startup struct {
	hasAllCertificates atomic.Bool // no certificate was missing
	loadedCertificates atomic.Bool // the data directory had a valid certificate
	initialSyncDone    atomic.Bool // the initial sync with the peers is done
	// startedWithoutPeers means that no peer appeared in time and the node has no certificate. If peers
	// appear later, it must still copy their certificates before they add it to DNS.
	startedWithoutPeers atomic.Bool
}

// hasAll reports whether no certificate is known to be missing. Only its peers can tell an empty node which names
// on demand there are.
func (m *Manager) hasAll() bool {
	return m.MissingCount() == 0 && (m.settings.Load().Ask == nil || m.startup.loadedCertificates.Load())
}

// hasAny reports whether the node serves a valid ACME certificate.
func (m *Manager) hasAny() bool {
	s := m.settings.Load()
	return m.MissingCount() < len(s.names) || (s.Ask != nil && m.store.hasValidCertificate())
}

// Ready reports whether the node may accept clients.
func (m *Manager) Ready() bool { return m.startup.hasAllCertificates.Load() || m.caughtUp() }

func (m *Manager) caughtUp() bool {
	return m.startup.initialSyncDone.Load() || !m.sharesKeys() || m.startup.startedWithoutPeers.Load() && len(m.livePeers()) == 0
}

// awaitingSeeds reports whether a node without certificates has not reached its seeds yet. They
// probably have its certificates, and they cannot respond to its challenges.
func (m *Manager) awaitingSeeds() bool {
	return m.startup.startedWithoutPeers.Load() && !m.startup.initialSyncDone.Load() && m.node.Cluster.Searching()
}

// advanceStartup updates the startup flags and reports whether the initial sync has just finished.
func (m *Manager) advanceStartup(started time.Time, searching bool) bool {
	if m.startup.initialSyncDone.Load() {
		return false
	}
	m.mu.Lock()
	peers, pending := len(m.peers), len(m.peersLocked(func(p *peerState) bool { return !p.startupSyncDone }))
	m.mu.Unlock()
	late := time.Since(started) >= startupWait
	membersKnown := !searching || late
	if m.hasAll() {
		m.startup.hasAllCertificates.Store(true)
	}
	switch {
	case !m.sharesKeys(), peers > 0 && pending == 0 && membersKnown:
		m.startup.initialSyncDone.Store(true)
	case peers == 0 && membersKnown && m.hasAny():
		m.startup.initialSyncDone.Store(true)
	case peers == 0 && late: // a wiped seed knows no peers, so they must find it
		m.startup.startedWithoutPeers.Store(true)
	}
	return m.startup.initialSyncDone.Load()
}
