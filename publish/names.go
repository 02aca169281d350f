package publish

// names.go maps configured hosts to sites. A site is stored under the first name that its host had when
// it was first published. Its state lists its current names, and only a host with one of those names
// gets the site or a copy of it. renames.go keeps that list up to date.

import (
	"cmp"
	"context"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
)

// host is one entry under hosts in the configuration.
type host struct {
	names           []string
	previewNames    []string // wildcard names that serve previews
	site            atomic.Pointer[Site]
	namesRecordedIn atomic.Pointer[Site] // the site whose state already records these names
}

// hostTable holds the configured hosts.
type hostTable struct {
	all    []*host
	byName map[string]*host
	// carriedOverNames marks the names that were also in the previous configuration, unless their host
	// combines names from several previous entries.
	carriedOverNames map[string]bool
	// previousEntry maps each name to its entry's number in the previous configuration, starting at 1.
	previousEntry map[string]int
}

// compareWithPrevious sets carriedOverNames and previousEntry from the previous configuration's
// entries.
func (t *hostTable) compareWithPrevious(previous [][]string) {
	entryOf := map[string]int{}
	for i, names := range previous {
		for _, name := range names {
			entryOf[strings.ToLower(name)] = i + 1
		}
	}
	t.carriedOverNames, t.previousEntry = map[string]bool{}, entryOf
	for _, h := range t.all {
		known := slices.DeleteFunc(slices.Clone(h.names), func(name string) bool { return entryOf[name] == 0 })
		combines := slices.ContainsFunc(known, func(name string) bool { return entryOf[name] != entryOf[known[0]] })
		for _, name := range known {
			t.carriedOverNames[name] = !combines
		}
	}
}

// namesOf returns the configured names that map to a site. A state may still list a name that was
// removed from its host. So if any host has kept one of the site's names, the names of hosts that have
// kept none are excluded.
func (t *hostTable) namesOf(site *Site) []string {
	names, keptHosts := site.storedNames(site.currentState.Load()), map[*host]bool{}
	for _, name := range names {
		if t.carriedOverNames[name] {
			keptHosts[t.byName[name]] = true
		}
	}
	return slices.DeleteFunc(names, func(name string) bool {
		h := t.byName[name]
		return h == nil || len(keptHosts) > 0 && !keptHosts[h]
	})
}

// firstName returns the host name that the site is stored under; see siteStoredUnder.
func (s *Site) firstName() string { return canonicalHost(s.name) }

// storedNames returns the names of the site according to a state, sorted.
func (s *Site) storedNames(v *snapshot) []string {
	if v.Vacated {
		return slices.Clone(v.Names)
	}
	return sortedSet(v.Names, []string{s.firstName()})
}

// siteStoredUnder returns the site stored under a configured name, or else an empty site. If the name's
// directory holds a site that no longer has that name, the next directory is NAME:2, and so on.
func (s *Sites) siteStoredUnder(table *hostTable, name string) (found *Site) {
	for n, dir := 2, name; ; n, dir = n+1, name+":"+strconv.Itoa(n) {
		switch site := s.lookup(dir); {
		case site != nil && site.exists():
			if slices.Contains(table.namesOf(site), name) {
				found = site
			}
		case found != nil:
			return found
		default:
			return s.site(dir)
		}
	}
}

// Apply sets the limits and the hosts that serve published sites. Each host is a list of names. Names
// in previewNames serve previews instead, and each host needs at least one other name.
func (s *Sites) Apply(cfg Config, hosts [][]string, previewNames ...string) {
	s.cfg.Store(new(cfg.WithDefaults()))
	s.previews.cfg.Store(new(cfg.WithDefaults().forPreviews()))
	table := &hostTable{byName: map[string]*host{}}
	for _, names := range hosts {
		h := new(host)
		for _, name := range names {
			if slices.Contains(previewNames, name) {
				h.previewNames = append(h.previewNames, strings.ToLower(name))
				continue
			}
			name = strings.ToLower(name)
			h.names, table.byName[name] = append(h.names, name), h
		}
		table.all = append(table.all, h)
	}
	table.compareWithPrevious(s.previousHosts)
	s.previousHosts = hosts
	if s.hasJoined() {
		s.keepServedSites(table)
		s.copySplitSites(context.Background(), table)
	}
	s.bindHosts(table)
	for _, site := range s.Published() {
		if s.hasJoined() {
			_ = site.recordNames() // maintain tries again and reports the error
		}
		site.maintainSoon() // a limit may have been raised
	}
}

// bindHosts assigns a site to each host in table and activates the table. nil means the active table.
func (s *Sites) bindHosts(table *hostTable) {
	if s.holdsPreviews() { // previews are looked up by name, not through hosts
		s.previews.invalidateNoPreviewCache()
		return
	}
	s.bindMu.Lock()
	defer s.bindMu.Unlock()
	table = cmp.Or(table, s.hosts.Load())
	sites, _ := s.assignSites(table)
	for h, site := range sites {
		h.site.Store(site)
	}
	s.hosts.Store(table)
}

// assignSites returns the site of each host. Hosts never share a site: if a site's names are now spread
// over several hosts, one of them gets the site, and splitFrom maps the others to it.
func (s *Sites) assignSites(table *hostTable) (sites, splitFrom map[*host]*Site) {
	sites, splitFrom = map[*host]*Site{}, map[*host]*Site{}
	offer := func(h *host, site *Site) {
		if sites[h] == nil || sites[h].hasLowerPriorityThan(site) {
			sites[h] = site
		}
	}
	for _, h := range table.all {
		for _, name := range h.names {
			offer(h, s.siteStoredUnder(table, name))
		}
	}
	for _, site := range s.Published() {
		v, owner := site.currentState.Load(), table.byName[site.firstName()]
		for _, name := range table.namesOf(site) {
			if h := table.byName[name]; sites[owner] != site {
				owner = h
				if offer(h, site); h.prefers(site, sites[h]) && !site.hasLowerPriorityThan(sites[h]) {
					sites[h] = site
				}
			} else if h != owner && (len(v.Versions) > 0 || sites[h].isOutdatedCopyOf(site)) {
				splitFrom[h] = site
			}
		}
	}
	s.assignWildcardSites(sites)
	return sites, splitFrom
}

// prefers reports whether site, which siteStoredUnder does not find, matches an earlier name in h.names
// than other does. Older releases ignored such sites, and states written by them keep that behaviour.
func (h *host) prefers(site, other *Site) bool {
	rank := func(s *Site) int {
		names := s.storedNames(s.currentState.Load())
		return slices.IndexFunc(h.names, func(name string) bool { return slices.Contains(names, name) })
	}
	return site != other && (site.currentState.Load().Vacated || slices.Contains(h.names, site.firstName())) && rank(site) < rank(other)
}

// assignWildcardSites lets a host keep a site that was stored under its wildcard name before previews
// were enabled.
func (s *Sites) assignWildcardSites(sites map[*host]*Site) {
	for h := range sites {
		for _, name := range h.previewNames {
			site := s.lookup(name)
			if site != nil && site.exists() && !site.currentState.Load().Vacated && !sites[h].exists() && !slices.Contains(slices.Collect(maps.Values(sites)), site) {
				sites[h] = site
			}
		}
	}
}

// hasLowerPriorityThan reports whether a host that could serve either site should serve other instead
// of s. That is the case if s was never published, is an outdated copy, or was removed by a change that
// was not meant for other's names.
func (s *Site) hasLowerPriorityThan(other *Site) bool {
	if !s.exists() {
		return other.exists()
	}
	ours, theirs := s.currentState.Load(), other.currentState.Load()
	if len(ours.Versions) > 0 || len(ours.Names) == 0 {
		return s.isOutdatedCopyOf(other)
	}
	if theirs.head.after(ours.head) && slices.Contains(theirs.Names, s.firstName()) {
		return true // other has since been changed under this name
	}
	shared := func(name string) bool { return slices.Contains(other.storedNames(theirs), name) }
	return len(theirs.Versions) > 0 && !slices.ContainsFunc(ours.Names, shared)
}

// isOutdatedCopyOf reports whether s was split off from other, has not activated a version of its own,
// and other has since been changed under s's name. s may then contain files that the change forgot.
func (s *Site) isOutdatedCopyOf(other *Site) bool {
	ours, theirs := s.currentState.Load(), other.currentState.Load()
	if len(ours.Versions) == 0 || !theirs.head.after(ours.head) || !slices.Contains(theirs.Names, s.firstName()) {
		return false
	}
	return slices.Contains(theirs.History.Changes, ours.History.Activations[ours.liveID()].Change)
}

// host returns the host that serves the site, or nil.
func (s *Site) host() *host {
	for _, h := range s.sites.hosts.Load().all {
		if h.site.Load() == s {
			return h
		}
	}
	return nil
}

// Names returns the host names under which the site is served. If no host serves it, Names returns the
// name that it is stored under or, if it has lost that name, its last known names.
func (s *Site) Names() []string {
	if h := s.host(); h != nil {
		return slices.Clone(h.names)
	}
	if v := s.currentState.Load(); v.Vacated && len(v.Names) > 0 {
		return slices.Clone(v.Names)
	}
	return []string{s.name}
}

// displayName returns the name of the site in lists and messages.
func (s *Site) displayName() string {
	if names := s.Names(); !slices.Contains(names, s.firstName()) {
		return names[0]
	}
	return s.firstName()
}

// CacheVersion returns a function that yields the cache key component for the named host, or nil if
// that host serves no published site. The component changes with every change to the site and never
// repeats.
func (s *Sites) CacheVersion(name string) func() string {
	h := s.hosts.Load().byName[name]
	if h == nil {
		return nil
	}
	return func() string { return *h.site.Load().cacheVersion.Load() }
}

// Site returns the site served under a host name. If unserved is true, it also finds a stored site of
// that name that no host serves, unless a preview is published under the name.
func (s *Sites) Site(name string, unserved bool) (*Site, error) {
	hosts := s.hosts.Load().byName
	if h := cmp.Or(hosts[name], hosts[canonicalHost(name)]); h != nil {
		return h.site.Load(), nil
	}
	preview := s.preview(canonicalHost(name), unserved)
	if unserved && (preview == nil || !preview.isLive() && !preview.hasPendingHeads.Load()) {
		if stored := s.findUnservedSite(canonicalHost(name)); stored != nil && (preview == nil || !stored.isRemoved()) {
			return stored, nil
		}
	}
	if preview != nil {
		return preview, nil
	}
	if h := hosts[s.node.Host(name)]; h != nil {
		return h.site.Load(), nil
	}
	return nil, fail(ErrNotFound, "%.260q is not a published host: set origin: published for it under hosts in the configuration", name)
}

// findUnservedSite returns a site with the given name that no host serves, or nil. It prefers a site
// that has not been removed.
func (s *Sites) findUnservedSite(name string) (found *Site) {
	for _, site := range s.Published() {
		named := site.firstName() == name || site.currentState.Load().Vacated && slices.Contains(site.currentState.Load().Names, name)
		if named && site.host() == nil && (found == nil || found.isRemoved()) {
			found = site
		}
	}
	return found
}

func (s *Site) isRemoved() bool {
	v := s.currentState.Load()
	return v.head != Head{} && len(v.Versions) == 0
}

// CheckName fails if name no longer maps to this site. A node that was offline may only notice that
// when it loads the site's latest state.
func (s *Site) CheckName(name string) error {
	if name == "" || s.IsPreview() {
		return nil
	}
	for _, unserved := range []bool{false, true} {
		if site, _ := s.sites.Site(name, unserved); site == s {
			return nil
		}
	}
	return fail(ErrUnavailable, "the site of %.260q changed during the request: run the command again", name)
}

// canonicalHost returns a host name in lower case, without a port or trailing dot.
func canonicalHost(name string) string {
	if _, port, err := net.SplitHostPort(name); err == nil {
		name = strings.TrimSuffix(name, ":"+port)
	}
	return strings.TrimSuffix(strings.ToLower(name), ".")
}

// checkHost refuses a change under a name that only a wildcard covers, if the live version was
// published under another name. Such a change is usually meant for a preview.
func (s *Site) checkHost(v *snapshot, name string) error {
	if err := s.CheckName(name); err != nil || len(v.Versions) == 0 || slices.Contains(s.Names(), name) {
		return err
	}
	if live := v.Versions[0]; live.Host != "" && live.Host != name && s.host() != nil {
		return fail(ErrInvalid, "%.260q matches only a wildcard, so this would change the site that was published as %q. "+
			"For a separate site, give the name its own entry under hosts, or set previews: true. To change the shared site, use --host %q", name, live.Host, s.displayName())
	}
	return nil
}
