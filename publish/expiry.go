package publish

// expiry.go decides when a preview may be created and when it is deleted.
//
// A preview expires one TTL after the time of its head, so nodes agree without exchanging messages. A
// removal is a later head without versions, so it outlives every copy that it removes.

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"time"
)

const (
	// removalsMax limits the removal records that are kept for offline nodes.
	removalsMax = 1000
	// trashDir holds deleted previews until their files are removed.
	trashDir = ".trash"
)

// previewUsage tracks the users of a preview, to prevent its deletion. It is guarded by
// previewSet.lifecycleMu.
type previewUsage struct {
	users, publishers int
	// A publish takes several requests. Its files are kept until uploadEnd, or until the head differs
	// from headAtUploadStart.
	headAtUploadStart Head
	uploadEnd         time.Time
}

func (p *previewSet) expiry(changed int64) time.Time {
	return time.Unix(0, changed).Add(p.cfg.Load().Previews.TTL)
}

func (p *previewSet) hasExpired(changed int64) bool { return time.Now().After(p.expiry(changed)) }

// expires returns the expiry time of v, or zero unless v is a preview with a version.
func (s *Site) expires(v *snapshot) time.Time {
	if !s.IsPreview() || len(v.Versions) == 0 {
		return time.Time{}
	}
	return s.sites.previews.expiry(v.head.Time).UTC().Truncate(time.Second)
}

func (s *Site) expired() bool { return s.IsPreview() && s.sites.previews.hasExpired(s.head().Time) }
func (s *Site) isLive() bool  { return len(s.currentState.Load().Versions) > 0 && !s.expired() }

// Acquire returns the site to use for an upload, change or export. The site is not deleted until
// release is called. Acquire fails if the action would exceed the maximum number of previews, or the allowance.
func (s *Site) Acquire(action Action, allowance Allowance) (_ *Site, release func(), _ error) {
	if !s.IsPreview() {
		return s, func() {}, nil
	}
	p := s.sites.previews
	<-p.joinDone
	p.lifecycleMu.Lock()
	defer p.lifecycleMu.Unlock()
	if action == Publish {
		if err := p.checkCount(s.name, allowance); err != nil {
			return nil, nil, err
		}
	} else if site := p.lookup(s.name); action != Remove && (site == nil || !site.isLive() && !site.hasPendingHeads.Load()) {
		return nil, nil, fail(ErrInvalid, "nothing is published for %s", s.name)
	}
	return p.addUser(s.name, action == Publish)
}

// acquire is like Site.Acquire, but for a request from a peer, which has already checked the number of
// previews.
func (s *Sites) acquire(name string, publishing bool) (_ *Site, release func(), _ error) {
	if !s.holdsPreviews() {
		site, err := s.getOrCreateSite(name)
		return site, func() {}, err
	}
	s.previews.lifecycleMu.Lock()
	defer s.previews.lifecycleMu.Unlock()
	return s.previews.addUser(name, publishing)
}

// isCounted reports whether a preview counts toward PreviewConfig.Max. The caller holds previewSet.lifecycleMu.
func (s *Site) isCounted() bool { return s.isLive() || s.usage.publishers > 0 }

func (p *previewSet) checkCount(name string, allowance Allowance) error {
	counted := slices.DeleteFunc(p.list(), func(site *Site) bool { return !site.isCounted() })
	if limit := p.cfg.Load().Previews.Max; len(counted) >= limit && !slices.Contains(counted, p.lookup(name)) {
		return fail(ErrInvalid, "the limit of %d previews is reached: remove one with edge publish --remove, or raise publish.previews.max", limit)
	}
	if allowance == SiteShare {
		return p.checkShareOfCount(name)
	}
	return nil
}

// addUser registers a user of a preview. The caller holds p.lifecycleMu.
func (p *previewSet) addUser(name string, publishing bool) (_ *Site, release func(), _ error) {
	if p.lookup(name) == nil && len(p.list()) >= previewNamesMax {
		return nil, nil, fail(ErrUnavailable, "the limit of %d previews, removals and unfinished uploads is reached: try again later", previewNamesMax)
	}
	site, err := p.getOrCreateSite(name)
	if err != nil {
		return nil, nil, err
	}
	u := &site.usage
	if u.users++; publishing {
		u.publishers++
		u.headAtUploadStart = site.head()
	}
	return site, func() {
		p.lifecycleMu.Lock()
		defer p.lifecycleMu.Unlock()
		if u.users--; publishing {
			u.publishers--
			u.uploadEnd = time.Now().Add(TimeoutMax)
		}
	}, nil
}

// idle reports whether a preview has no users, maintenance, uploads or pending heads. The caller holds
// previewSet.lifecycleMu.
func (s *Site) idle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	u, p := &s.usage, s.sites.previews
	awaited := func(h Head) bool { return h.after(s.head()) && !p.hasExpired(h.Time) }
	uploading := u.headAtUploadStart == s.head() && time.Now().Before(u.uploadEnd) && len(s.blobs.hashes()) > 0
	return u.users == 0 && !s.maintenanceRunning && !uploading && !awaited(s.unavailableHead) && !slices.ContainsFunc(s.pendingHeads, awaited)
}

// sweep deletes expired previews, abandoned uploads and the oldest removals. It must not run
// concurrently with claimMaintenance.
func (p *previewSet) sweep() {
	var removed []*Site
	for _, site := range p.list() {
		if site.expired() {
			p.drop(site)
		} else if !site.isLive() {
			removed = append(removed, site)
		}
	}
	if len(removed) > removalsMax {
		slices.SortFunc(removed, func(a, b *Site) int { return cmp.Compare(b.head().Time, a.head().Time) })
		for _, site := range removed[removalsMax:] {
			p.drop(site)
		}
	}
	_ = os.RemoveAll(filepath.Join(p.node.Dir, trashDir)) // the next sweep tries again
}

// drop deletes a preview unless it is in use or was published again.
func (p *previewSet) drop(site *Site) {
	p.lifecycleMu.Lock()
	defer p.lifecycleMu.Unlock()
	if !site.idle() || site.isLive() {
		return
	}
	trash := filepath.Join(p.node.Dir, trashDir)
	_ = os.Mkdir(trash, 0o700) // it may exist; otherwise the rename fails too
	if os.Rename(site.file(""), filepath.Join(trash, site.name)) != nil {
		if err := os.RemoveAll(site.file("")); err != nil {
			site.setProblem(err)
			return
		}
	}
	site.blobs.clearIndex()
	if len(site.currentState.Load().Versions) > 0 {
		p.stats.Expired.Add(1)
		p.log.Info("publish: a preview has expired", "host", site.name)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.byName, site.name)
}

// clearIndex drops all blobs, after their directory was removed.
func (b *blobs) clearIndex() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, known := range b.index {
		b.addBytes(-diskBytes(known.size))
	}
	clear(b.index)
}
