package publish

// Which site a configured host serves. A site is stored under the first name that its host
// had when it was first published. Its state lists its current names, and only a host with one
// of those gets the site or a copy of it. renames.go keeps that list up to date.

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

// host is an entry of hosts in the configuration.
type host struct {
	names        []string
	previewNames []string // its wildcards, if they serve previews
	site         atomic.Pointer[Site]
	recorded     atomic.Pointer[Site] // the site whose state has been given these names
}

// hostTable is the configured hosts.
type hostTable struct {
	all    []*host
	byName map[string]*host
	// kept has the names that the previous configuration had too, except those of hosts that
	// combine names of several previous entries.
	kept map[string]bool
	// previousEntry numbers the entries of the previous configuration from 1, by name.
	previousEntry map[string]int
}

// follow compares the table with the entries of the previous configuration.
func (t *hostTable) compareWithPrevious(previous [][]string) {
	entryOf := map[string]int{}
	for i, names := range previous {
		for _, name := range names {
			entryOf[strings.ToLower(name)] = i + 1
		}
	}
	t.kept, t.previousEntry = map[string]bool{}, entryOf
	for _, h := range t.all {
		known := slices.DeleteFunc(slices.Clone(h.names), func(name string) bool { return entryOf[name] == 0 })
		combines := slices.ContainsFunc(known, func(name string) bool { return entryOf[name] != entryOf[known[0]] })
		for _, name := range known {
			t.kept[name] = !combines
		}
	}
}

// namesOf returns the configured names that lead to a site. A state may list a name that was
// removed from its host, so a host that has kept one of the names excludes hosts that have not.
func (t *hostTable) namesOf(site *Site) []string {
	names, keptHosts := site.storedNames(site.current.Load()), map[*host]bool{}
	for _, name := range names {
		if t.kept[name] {
			keptHosts[t.byName[name]] = true
		}
	}
	return slices.DeleteFunc(names, func(name string) bool {
		h := t.byName[name]
		return h == nil || len(keptHosts) > 0 && !keptHosts[h]
	})
}

// firstName returns the host name that the site is stored under; see storedUnder.
func (s *Site) firstName() string { return canonicalHost(s.name) }

// storedNames returns the names of the site according to a state, sorted.
func (s *Site) storedNames(v *snapshot) []string {
	if v.Vacated {
		return slices.Clone(v.Names)
	}
	return sortedSet(v.Names, []string{s.firstName()})
}

// storedUnder returns the site that is stored under a configured name, or else an empty one. If
// the name's directory has a site that has lost the name, the next is NAME:2, and so on.
func (s *Sites) storedUnder(table *hostTable, name string) (found *Site) {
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

// Apply sets the limits and the hosts that serve published sites, each as its names. Those in
// previewNames serve previews instead; each host needs another one.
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
	s.bind(table)
	for _, site := range s.Published() {
		if s.hasJoined() {
			_ = site.recordNames() // maintain tries again and reports the error
		}
		site.maintainSoon() // to use a higher limit
	}
}

// bind assigns a site to each host of a table and activates the table; nil is the active one.
func (s *Sites) bind(table *hostTable) {
	if s.holdsPreviews() { // they are found by their own names
		s.previews.invalidateAbsent()
		return
	}
	s.binding.Lock()
	defer s.binding.Unlock()
	table = cmp.Or(table, s.hosts.Load())
	sites, _ := s.assign(table)
	for h, site := range sites {
		h.site.Store(site)
	}
	s.hosts.Store(table)
}

// assign returns the site of each host. Hosts never share a site: if the names of a site are
// now in several hosts, splitFrom has that site for all but one of them.
func (s *Sites) assign(table *hostTable) (sites, splitFrom map[*host]*Site) {
	sites, splitFrom = map[*host]*Site{}, map[*host]*Site{}
	offer := func(h *host, site *Site) {
		if sites[h] == nil || sites[h].yieldsTo(site) {
			sites[h] = site
		}
	}
	for _, h := range table.all {
		for _, name := range h.names {
			offer(h, s.storedUnder(table, name))
		}
	}
	for _, site := range s.Published() {
		v, owner := site.current.Load(), table.byName[site.firstName()]
		for _, name := range table.namesOf(site) {
			if h := table.byName[name]; sites[owner] != site {
				owner = h
				if offer(h, site); h.prefers(site, sites[h]) && !site.yieldsTo(sites[h]) {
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

// prefers reports whether a site that storedUnder does not find has an earlier name of the host
// than other has. Older releases ignored such a site, and their states keep that result.
func (h *host) prefers(site, other *Site) bool {
	rank := func(s *Site) int {
		names := s.storedNames(s.current.Load())
		return slices.IndexFunc(h.names, func(name string) bool { return slices.Contains(names, name) })
	}
	return site != other && (site.current.Load().Vacated || slices.Contains(h.names, site.firstName())) && rank(site) < rank(other)
}

// assignWildcardSites lets a host keep a site that was stored under its wildcard before it had previews.
func (s *Sites) assignWildcardSites(sites map[*host]*Site) {
	for h := range sites {
		for _, name := range h.previewNames {
			site := s.lookup(name)
			if site != nil && site.exists() && !site.current.Load().Vacated && !sites[h].exists() && !slices.Contains(slices.Collect(maps.Values(sites)), site) {
				sites[h] = site
			}
		}
	}
}

// yieldsTo reports whether a host that could serve both sites serves other rather than s: if
// s was never published, is an outdated copy, or was removed and that removal was not meant for
// other's names.
func (s *Site) yieldsTo(other *Site) bool {
	if !s.exists() {
		return other.exists()
	}
	ours, theirs := s.current.Load(), other.current.Load()
	if len(ours.Versions) > 0 || len(ours.Names) == 0 {
		return s.isOutdatedCopyOf(other)
	}
	if theirs.head.after(ours.head) && slices.Contains(theirs.Names, s.firstName()) {
		return true // other was changed under this name since
	}
	shared := func(name string) bool { return slices.Contains(other.storedNames(theirs), name) }
	return len(theirs.Versions) > 0 && !slices.ContainsFunc(ours.Names, shared)
}

// isOutdatedCopyOf reports whether s was split off other, has no live version of its own, and
// other was changed under s's name since. s may then have files that the change forgot.
func (s *Site) isOutdatedCopyOf(other *Site) bool {
	ours, theirs := s.current.Load(), other.current.Load()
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

// Names returns all host names under which the site is served, or else the name that it is
// stored under. If it has lost that name, they are the names that it last had.
func (s *Site) Names() []string {
	if h := s.host(); h != nil {
		return slices.Clone(h.names)
	}
	if v := s.current.Load(); v.Vacated && len(v.Names) > 0 {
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

// CacheVersion returns a function that gives the cache key part for the configured host
// with a name, or nil if that host serves no published site. The part changes with every
// change of the site and never repeats.
func (s *Sites) CacheVersion(name string) func() string {
	h := s.hosts.Load().byName[name]
	if h == nil {
		return nil
	}
	return func() string { return *h.site.Load().cacheVersion.Load() }
}

// Site returns the site that is served under a host name. With unserved it also finds a
// site of that name that no host serves, unless a preview is published under the name.
func (s *Sites) Site(name string, unserved bool) (*Site, error) {
	hosts := s.hosts.Load().byName
	if h := cmp.Or(hosts[name], hosts[canonicalHost(name)]); h != nil {
		return h.site.Load(), nil
	}
	preview := s.preview(canonicalHost(name), unserved)
	if unserved && (preview == nil || !preview.isLive() && !preview.behind.Load()) {
		if stored := s.unserved(canonicalHost(name)); stored != nil && (preview == nil || !stored.isRemoved()) {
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

// unserved returns a site that no host serves and that is listed under a name, or nil. One with
// versions comes first.
func (s *Sites) unserved(name string) (found *Site) {
	for _, site := range s.Published() {
		named := site.firstName() == name || site.current.Load().Vacated && slices.Contains(site.current.Load().Names, name)
		if named && site.host() == nil && (found == nil || found.isRemoved()) {
			found = site
		}
	}
	return found
}

func (s *Site) isRemoved() bool {
	v := s.current.Load()
	return v.head != Head{} && len(v.Versions) == 0
}

// CheckName fails if a name that led to the site now leads to another. A node that was away may
// learn that only when it loads the site's latest state.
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

// canonicalHost returns a host name in lower case, without a port or a final dot.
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
