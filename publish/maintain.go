package publish

// maintain.go does a site's background work: it copies missing files, saves the state and removes
// unused blobs.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

func (s *Site) maintainSoon() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.maintainAt = time.Time{}
	s.sites.wake()
}

// claimMaintenance reports whether maintain is due. If so the caller must run it.
func (s *Site) claimMaintenance() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.maintenanceRunning || time.Now().Before(s.maintainAt) && !s.blobs.damageDetected.Swap(false) {
		return false
	}
	s.maintenanceRunning, s.maintainAt = true, time.Now().Add(maintainInterval)
	return true
}

// maintain updates the files on disk to match the latest state.
func (s *Site) maintain(ctx context.Context) {
	s.blobs.retryUnreadable(ctx)
	if s.stateDamaged.Load() {
		s.rereadHead()
	}
	s.mu.Lock()
	retry := s.unavailableHead
	s.mu.Unlock()
	if retry.after(s.head()) && s.loadAndActivate(ctx, retry, "") != nil {
		s.sites.refreshHeads() // the announced head hides earlier ones, so query the peers
	}
	_, err := s.catchUp(ctx)
	if errors.Is(err, errStateDamaged) {
		err = fmt.Errorf("%w: %s", err, s.recoverableVersions)
	}
	err = cmp.Or(s.recordNames(), s.fetchMissingManifests(ctx), s.fetchAndSave(ctx), err)
	s.collectGarbage()
	s.reserveDiskSpace()
	if ctx.Err() == nil {
		s.setProblem(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.currentState.Load()
	s.maintenanceRunning = false
	s.missingFileCount.Store(int64(len(s.blobs.missingFiles(v.files()))))
	if !s.maintainAt.IsZero() && (err != nil || s.missingFileCount.Load() > 0 || v.lacksManifests()) { // maintainAt is zero if the head has moved meanwhile
		s.maintainAt = time.Now().Add(retryInterval)
	}
	s.sites.wake()
}

// setProblem records err as the site's problem, or clears the problem if err is nil.
func (s *Site) setProblem(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.maintenanceProblem = ""
		return
	}
	if s.maintenanceProblem == "" {
		s.sites.log.Warn("publish: a site is incomplete on this node", "host", s.name, "err", err)
	}
	s.maintenanceProblem = err.Error()
}

// fetchMissingManifests retries loading the manifests that no reachable node had.
func (s *Site) fetchMissingManifests(ctx context.Context) error {
	v := s.currentState.Load()
	if !v.lacksManifests() {
		return nil
	}
	next := *v
	next.manifests = maps.Clone(v.manifests)
	err := s.loadManifests(ctx, &next, "")
	s.mu.Lock()
	defer s.mu.Unlock()
	s.currentState.CompareAndSwap(v, &next)
	return err
}

// fetchAndSave copies the missing files of the current state, the live version's first, and saves the
// state.
func (s *Site) fetchAndSave(ctx context.Context) error {
	v := s.currentState.Load()
	if v.head == (Head{}) {
		return nil
	}
	before := s.sites.sourcePeers("")
	if err := s.fetch(ctx, v.live().Files, ""); err != nil {
		return cmp.Or(err, s.saveIncomplete(v, errors.Is(err, ErrNoSpace)))
	}
	// Save the state even if some files are on no peer: this node may soon hold its last copy.
	var saveErr error
	s.diskMu.Lock()
	if s.currentState.Load() == v {
		saveErr = cmp.Or(s.save(v), s.storeIndexes(v)) // rewrite the indexes in case one is damaged
	}
	s.diskMu.Unlock()
	s.updateCopyInProgress(v, false)
	err := s.fetch(ctx, v.files(), "")
	unqueried := slices.ContainsFunc(s.sites.peers(), func(p Peer) bool {
		return !slices.Contains(before, p.Name) && (p.Reachable || !p.Dead && !p.OutOfService) // a new peer, or one that is only suspected dead
	})
	s.updateCopyInProgress(v, !unqueried && (err == nil || errors.Is(err, ErrNoSpace)))
	return cmp.Or(saveErr, s.checkComplete(v), err)
}

// saveIncomplete saves v although its live version is incomplete, if keeping the saved state would be
// harmful: a restart would serve forgotten files, or versions that v has dropped occupy the space that
// v needs.
func (s *Site) saveIncomplete(v *snapshot, full bool) error {
	s.diskMu.Lock()
	defer s.diskMu.Unlock()
	if s.currentState.Load() != v || len(s.savedState.Versions) == 0 || !full && !v.forgotSince(s.savedState) {
		return nil
	}
	return s.save(v)
}

// updateCopyInProgress clears s.copyInProgress once v's files have arrived, or if no more can be
// copied.
func (s *Site) updateCopyInProgress(v *snapshot, exhausted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.currentState.Load() == v && (exhausted || !s.awaitsFiles(v)) {
		s.copyInProgress.Store(false)
	}
}
