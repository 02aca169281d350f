package certs

// sync.go catches up on missed records. A node compares a digest of its records with each peer at
// startup, when the peer returns, after a reload and every minute. It then fetches any newer records.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"edgecdn/cluster"
	"edgecdn/internal/wait"
)

const (
	peerInterval   = 250 * time.Millisecond // between polls of the member list
	syncInterval   = time.Minute
	syncRetryDelay = time.Second
	fetchBatchSize = 200 // records in one call
)

// peerState is the sync state of a live peer. It is guarded by Manager.mu.
type peerState struct {
	bootID         uint64
	status         cluster.Status
	syncInProgress bool
	nextSync       time.Time
	failingSince   time.Time // zero if the last sync succeeded
	// startupSyncDone means that startup no longer waits for this peer.
	startupSyncDone bool
	// settingsDigest is the peer's settings.digest; "" unless it shares certificates.
	settingsDigest string
}

type compareRequest struct {
	Records  uint64 `json:"records"`
	Settings string `json:"settings"`
}

type compareResponse struct {
	Settings string `json:"settings"`
	// Records is empty if the digests are equal.
	Records []summary `json:"records,omitempty"`
}

func (m *Manager) peersLocked(match func(*peerState) bool) (names []string) {
	for name, p := range m.peers {
		if match(p) {
			names = append(names, name)
		}
	}
	return names
}

func (m *Manager) watchPeers(ctx context.Context) {
	var syncs sync.WaitGroup
	defer syncs.Wait()
	started, wasReady := time.Now(), m.Ready()
	for running := true; running; running = wait.For(ctx, peerInterval) {
		searching := m.node.Cluster.Searching() // read first: once it is false, the member list is complete
		for name, p := range m.peersToSync() {
			syncs.Go(func() {
				digest, err := m.syncWith(ctx, name)
				m.finishSync(p, digest, err)
				if m.WriteError() == nil { // otherwise sweep retries
					m.store.flush(ctx)
				}
			})
		}
		if m.advanceStartup(started, searching) || m.Ready() != wasReady {
			wasReady = m.Ready()
			m.node.ReadyChanged()
		}
	}
}

// peersToSync updates m.peers from the member list and returns the peers that are due for a sync.
func (m *Manager) peersToSync() map[string]*peerState {
	var live []cluster.Member
	if m.sharesKeys() {
		live = m.livePeers()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.peers, func(name string, _ *peerState) bool {
		return !slices.ContainsFunc(live, func(member cluster.Member) bool { return member.Name == name })
	})
	due, now := map[string]*peerState{}, time.Now()
	for _, member := range live {
		p := m.peers[member.Name]
		if p == nil {
			p = new(peerState)
			m.peers[member.Name] = p
		}
		if !p.syncInProgress && (p.bootID != member.BootCount || p.status != member.Status || !now.Before(p.nextSync)) {
			p.bootID, p.status, p.syncInProgress, p.nextSync = member.BootCount, member.Status, true, now.Add(syncInterval)
			due[member.Name] = p
		}
	}
	return due
}

func (m *Manager) finishSync(p *peerState, digest string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p.syncInProgress, p.settingsDigest = false, digest
	if err == nil || isSharingDisabled(err) {
		p.startupSyncDone, p.failingSince = true, time.Time{}
		return
	}
	if p.failingSince.IsZero() {
		p.failingSince = time.Now()
	}
	failing := time.Since(p.failingSince)
	p.startupSyncDone = p.startupSyncDone || failing >= startupWait
	p.nextSync = time.Now().Add(min(max(failing/4, syncRetryDelay), syncInterval))
}

// syncWith copies a peer's newer records into memory and returns the digest of its settings.
func (m *Manager) syncWith(ctx context.Context, node string) (string, error) {
	var theirs compareResponse
	if err := m.call(ctx, node, pathCompare, compareRequest{m.recordsDigest(), m.settings.Load().digest}, &theirs); err != nil {
		return "", err
	}
	select { // one peer at a time, or a new node would fetch everything from each of them
	case m.fetchSlot <- struct{}{}:
		defer func() { <-m.fetchSlot }()
	case <-ctx.Done():
		return "", ctx.Err()
	}
	var wanted []key
	for _, r := range theirs.Records {
		if r.after(revisionOf(m.store.get(r.key))) {
			wanted = append(wanted, r.key)
		}
	}
	for batch := range slices.Chunk(wanted, fetchBatchSize) {
		var u update
		if err := m.call(ctx, node, pathFetch, batch, &u); err != nil {
			return "", err
		}
		m.receiveRecords(node, u.Records)
	}
	return theirs.Settings, nil
}

func (m *Manager) validRecords() []*record {
	now := time.Now()
	return slices.DeleteFunc(m.store.all(), func(r *record) bool { return !r.valid(now) })
}

func (m *Manager) recordsDigest() (digest uint64) {
	for _, r := range m.validRecords() {
		digest += xxh3.HashStringSeed(r.Sum, xxh3.HashString(r.CA)+uint64(r.Version))
	}
	return digest
}

func (m *Manager) serveCompare(from string, request compareRequest) (compareResponse, error) {
	m.mu.Lock()
	if p := m.peers[from]; p != nil && p.settingsDigest != request.Settings {
		p.settingsDigest, p.nextSync = request.Settings, time.Time{}
	}
	m.mu.Unlock()
	response := compareResponse{Settings: m.settings.Load().digest}
	if request.Records != m.recordsDigest() {
		for _, r := range m.validRecords() {
			response.Records = append(response.Records, r.summary)
		}
	}
	return response, nil
}

func (m *Manager) serveFetch(_ string, keys []key) (u update, _ error) {
	if len(keys) > fetchBatchSize {
		return u, fmt.Errorf("at most %d records can be fetched in one call", fetchBatchSize)
	}
	for _, k := range keys {
		if r := m.store.get(k); r != nil {
			u.Records = append(u.Records, r.encode())
		}
	}
	return u, nil
}
