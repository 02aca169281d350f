package publish

// The background work on a site: copy what is missing, save the state, remove what is unused.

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
	if s.maintaining || time.Now().Before(s.maintainAt) && !s.blobs.damaged.Swap(false) {
		return false
	}
	s.maintaining, s.maintainAt = true, time.Now().Add(maintainInterval)
	return true
}

// maintain brings the disk in line with the latest state.
func (s *Site) maintain(ctx context.Context) {
	s.blobs.retryUnreadable(ctx)
	if s.damaged.Load() {
		s.rereadHead()
	}
	s.mu.Lock()
	retry := s.unavailable
	s.mu.Unlock()
	if retry.after(s.head()) && s.adopt(ctx, retry, "") != nil {
		s.sites.refresh() // its announcement hides all earlier heads
	}
	_, err := s.catchUp(ctx)
	if errors.Is(err, errStateDamaged) {
		err = fmt.Errorf("%w: %s", err, s.recoverable)
	}
	err = cmp.Or(s.recordNames(), s.fetchMissingManifests(ctx), s.fetchAndSave(ctx), err)
	s.collect()
	s.reserve()
	if ctx.Err() == nil {
		s.setProblem(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.current.Load()
	s.maintaining = false
	s.missing.Store(int64(len(s.blobs.missing(v.files()))))
	if !s.maintainAt.IsZero() && (err != nil || s.missing.Load() > 0 || v.lacksManifests()) { // zero: the head moved meanwhile
		s.maintainAt = time.Now().Add(retryInterval)
	}
	s.sites.wake()
}

// report sets or clears the site's problem.
func (s *Site) setProblem(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.problem = ""
		return
	}
	if s.problem == "" {
		s.sites.log.Warn("publish: a site is incomplete on this node", "host", s.name, "err", err)
	}
	s.problem = err.Error()
}

// completeManifests looks again for manifests that no reachable node had.
func (s *Site) fetchMissingManifests(ctx context.Context) error {
	v := s.current.Load()
	if !v.lacksManifests() {
		return nil
	}
	next := *v
	next.manifests = maps.Clone(v.manifests)
	err := s.loadManifests(ctx, &next, "")
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current.CompareAndSwap(v, &next)
	return err
}

// complete copies what is missing of the current state, the live version first, and saves it.
func (s *Site) fetchAndSave(ctx context.Context) error {
	v := s.current.Load()
	if v.head == (Head{}) {
		return nil
	}
	before := s.sites.sources("")
	if err := s.fetch(ctx, v.live().Files, ""); err != nil {
		return cmp.Or(err, s.saveIncomplete(v, errors.Is(err, ErrNoSpace)))
	}
	// The state is saved even if no peer had some files: this node may soon be the last that has it.
	var saveErr error
	s.disk.Lock()
	if s.current.Load() == v {
		saveErr = cmp.Or(s.save(v), s.storeIndexes(v)) // again, in case one was damaged
	}
	s.disk.Unlock()
	s.updateCopying(v, false)
	err := s.fetch(ctx, v.files(), "")
	unqueried := slices.ContainsFunc(s.sites.peers(), func(p Peer) bool {
		return !slices.Contains(before, p.Name) && (p.Reachable || !p.Dead && !p.Out) // new, or only suspected
	})
	s.updateCopying(v, !unqueried && (err == nil || errors.Is(err, ErrNoSpace)))
	return cmp.Or(saveErr, s.checkComplete(v), err)
}

// saveIncomplete saves v without its live version if the saved state does harm: a restart would
// serve forgotten files, or versions that v has dropped take the space that v needs.
func (s *Site) saveIncomplete(v *snapshot, full bool) error {
	s.disk.Lock()
	defer s.disk.Unlock()
	if s.current.Load() != v || len(s.saved.Versions) == 0 || !full && !v.forgotSince(s.saved) {
		return nil
	}
	return s.save(v)
}

// updateCopying ends the wait for v's files if they have arrived, or if no more can be copied.
func (s *Site) updateCopying(v *snapshot, exhausted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current.Load() == v && (exhausted || !s.awaitsFiles(v)) {
		s.copying.Store(false)
	}
}
