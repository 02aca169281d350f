package publish

// restrictions.go decides whether a site may be served after its host's access checks have changed. A
// name can be removed from a private site and then given to a public host. A node that missed the
// removal must not serve the private site. So a node accepts different checks for a restricted site
// only once it knows that it has the latest state.

import (
	"context"
	"slices"
)

// restrictionsFile stores Site.restrictions in the site's directory.
const restrictionsFile = "restrictions.json"

var errRestrictionsUnconfirmed = failure{ErrUnavailable, "the host's access settings have changed, and the site may have been removed meanwhile: " +
	"this node serves it once it reaches more than half of the cluster and has the latest state"}

// SetRestrictions sets the function that maps a configured host name to an identifier of the host's
// access checks, or to "" if it has none. Call it once, after the first Apply and before Run.
func (s *Sites) SetRestrictions(of func(name string) string) {
	s.restrictionsOf = of
	table := s.hosts.Load()
	_, pending := s.pendingCopies(table)
	for _, site := range pending {
		if site.restrictions.Load() == nil {
			s.ruleOutSplit(table, site)
		}
	}
	s.bindHosts(nil)
}

// ruleOutSplit handles a site written by an older release, whose state may list a removed name. If the
// site's names were in separate entries and no copy exists, one of the entries has only just become
// published, but it is unknown which. So one host keeps the site, preferably a restricted one, together
// with the hosts that have the same access checks.
func (s *Sites) ruleOutSplit(table *hostTable, site *Site) {
	names := table.namesOf(site)
	if len(names) == 0 {
		return // the site was pending for several hosts
	}
	restrictions := func(name string) string { return s.restrictionsOf(table.byName[name].names[0]) }
	owner := names[0]
	if slices.Contains(names, site.firstName()) {
		owner = site.firstName()
	}
	if i := slices.IndexFunc(names, func(name string) bool { return restrictions(name) != "" }); i >= 0 && restrictions(owner) == "" {
		owner = names[i]
	}
	for _, name := range names {
		if table.previousEntry[name] != table.previousEntry[owner] && restrictions(name) != restrictions(owner) {
			table.carriedOverNames[name] = false
		}
	}
}

// wasRestricted reports whether the site was last served with access checks.
func (s *Site) wasRestricted() bool {
	last := s.restrictions.Load()
	return last != nil && *last != ""
}

// acceptRestrictions reports whether the site may be served with its host's current access checks, and
// records them if so. If the checks of a restricted site have changed, it first queries the other
// nodes.
func (s *Site) acceptRestrictions(ctx context.Context) bool {
	h := s.host()
	if h == nil || len(h.names) == 0 || s.sites.restrictionsOf == nil || s.head() == (Head{}) {
		return true
	}
	now := s.sites.restrictionsOf(h.names[0])
	if last := s.restrictions.Load(); last != nil && *last == now {
		return true
	}
	needsConfirmation := s.wasRestricted() && len(s.currentState.Load().Versions) > 0
	if needsConfirmation && (!s.confirmLatestState(ctx) || !s.isServedAs(h.names, now)) {
		s.invalidateCache()
		return false
	}
	s.diskMu.Lock()
	defer s.diskMu.Unlock()
	s.restrictions.Store(&now)
	_ = s.writeJSON(restrictionsFile, now) // on failure, the next startup queries the peers again
	return true
}

// isServedAs reports whether the site's host has these names and restrictions. Each reload creates new hosts, even
// if it changes nothing.
func (s *Site) isServedAs(names []string, restrictions string) bool {
	h := s.host()
	return h != nil && slices.Equal(h.names, names) && s.sites.restrictionsOf(names[0]) == restrictions
}

// confirmLatestState loads the latest state from the peers, and reports whether that succeeded and more
// than half of the nodes responded. Half is not enough, because the other half can confirm a change.
func (s *Site) confirmLatestState(ctx context.Context) bool {
	if s.sites.node.Cluster == nil {
		return true
	}
	responded, lead := s.sites.refreshHeads(), 1
	for _, p := range s.sites.peers() {
		if slices.Contains(responded, p.Name) {
			lead++
		} else if !p.OutOfService {
			lead--
		}
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	_, err := s.catchUp(ctx)
	return err == nil && lead > 0 && !s.sites.isolated()
}
