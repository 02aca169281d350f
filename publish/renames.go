package publish

// renames.go keeps the host names in a site's state in sync with the configuration.
//
// A node records a host's names once per configuration that it applies, not whenever they differ from
// the state. So nodes with different configurations do not keep undoing each other's changes: the last
// one to reload wins.

import (
	"context"
	"maps"
	"slices"
	"strings"
)

// pendingCopies returns the site of each host and, for each host that still needs a copy after a split,
// the site to copy from.
func (s *Sites) pendingCopies(table *hostTable) (sites, from map[*host]*Site) {
	sites, from = s.assignSites(table)
	maps.DeleteFunc(from, func(h *host, from *Site) bool { return sites[h].exists() && !sites[h].isOutdatedCopyOf(from) })
	return sites, from
}

// copySplitSites gives each host that was split off from another its own copy of their site. Each node
// copies independently; if they copy different states, the copies merge as usual. A node that may lack
// the latest state waits, because it cannot distinguish a split from a name that was removed and
// reused.
func (s *Sites) copySplitSites(ctx context.Context, table *hostTable) {
	if len(table.all) == 0 {
		return
	}
	if _, minority := s.peersWithout(nil); minority || s.isolated() {
		return
	}
	_, pending := s.pendingCopies(table)
	latest := map[*Site]bool{}
	for _, from := range pending {
		latest[from] = latest[from] || from.wasRestricted() && from.confirmLatestState(ctx)
	}
	sites, pending := s.pendingCopies(table) // a later state may have other names
	for h, from := range pending {
		if !from.copyInProgress.Load() && !from.hasPendingHeads.Load() && (latest[from] || !from.wasRestricted()) {
			sites[h].setProblem(sites[h].copyFrom(from, h.names))
		}
	}
}

func (s *Site) copyFrom(from *Site, names []string) error {
	if _, err := s.sites.getOrCreateSite(s.name); err != nil {
		return err
	}
	from.diskMu.Lock() // blocks garbage collection
	v := from.currentState.Load()
	err := s.blobs.link(from.blobs, v.files())
	from.diskMu.Unlock()
	if err != nil {
		return err
	}
	defer from.maintainSoon() // to drop the copied names from its state
	return s.rename(v, names)
}

// keepServedSites adds a site's currently served names back to its state if it would otherwise have no
// host in next. A node with an older configuration may have dropped them.
func (s *Sites) keepServedSites(next *hostTable) {
	sites, _ := s.assignSites(next)
	served := map[*Site]bool{}
	for _, site := range sites {
		served[site] = true
	}
	for _, h := range s.hosts.Load().all {
		site := h.site.Load()
		stays := func(name string) bool { return next.byName[name] != nil && !sites[next.byName[name]].exists() }
		if v := site.currentState.Load(); !served[site] && len(v.Versions) > 0 && slices.ContainsFunc(h.names, stays) {
			site.setProblem(site.rename(v, sortedSet(v.Names, h.names)))
		}
	}
}

// recordNames updates the state to list the names of the site's host, except new names that have their
// own site. Obsolete names stay until a pending split has copied the site.
func (s *Site) recordNames() error {
	table, h, v := s.sites.hosts.Load(), s.host(), s.currentState.Load()
	if h == nil || len(v.Versions) == 0 || s.hasPendingHeads.Load() || h.namesRecordedIn.Load() == s && len(v.Names) > 0 {
		return nil
	}
	stored := s.storedNames(v)
	added := slices.DeleteFunc(slices.Clone(h.names), func(name string) bool {
		return slices.Contains(stored, name) || s.sites.siteStoredUnder(table, name).exists()
	})
	dropped := slices.DeleteFunc(slices.Clone(stored), func(name string) bool {
		return slices.Contains(h.names, name) || slices.Contains(h.previewNames, name)
	})
	waits := false
	if len(dropped) > 0 {
		_, pending := s.sites.pendingCopies(table)
		if waits = slices.Contains(slices.Collect(maps.Values(pending)), s); waits {
			dropped = nil
		}
	}
	if err := s.discardCopies(dropped); err != nil {
		return err
	}
	if len(added)+len(dropped) > 0 {
		kept := slices.DeleteFunc(stored, func(name string) bool { return slices.Contains(dropped, name) })
		if err := s.rename(v, append(kept, added...)); err != nil {
			return err
		}
	}
	if !waits {
		h.namesRecordedIn.Store(s)
	}
	return nil
}

// discardCopies empties the site's unused, outdated copies that are stored under names it is about to
// lose. They would get no further changes, and would keep files that the site has forgotten.
func (s *Site) discardCopies(names []string) error {
	if len(names) == 0 {
		return nil
	}
	for _, site := range s.sites.Published() {
		if site == s || !slices.Contains(names, site.firstName()) || site.host() != nil || !site.isOutdatedCopyOf(s) {
			continue
		}
		v := site.currentState.Load()
		empty := newSnapshot(derivedChangeID(v.head, nil), v)
		empty.Forgotten = empty.head.Time
		if err := site.activateWithNames(empty, nil); err != nil {
			return err
		}
	}
	return nil
}

// rename activates a copy of v with different names.
func (s *Site) rename(v *snapshot, names []string) error {
	next := *v
	next.head.Time = derivedChangeID(v.head, []byte(strings.Join(sortedSet(names), " ")))
	next.Ancestors = v.ancestorsForSuccessor()
	return s.activateWithNames(&next, names)
}

// activateWithNames sets the names of next, seals it and activates it. It is for automatic changes, not
// for user commands.
func (s *Site) activateWithNames(next *snapshot, names []string) error {
	s.setNames(next, names)
	next.History.add(next.head.Time)
	if err := next.seal(); err != nil {
		return err
	}
	return s.activate(next)
}

// setNames sets the names of a state that is not sealed yet.
func (s *Site) setNames(v *snapshot, names []string) {
	v.Names, v.Vacated = sortedSet(names), !slices.Contains(names, s.firstName())
}
