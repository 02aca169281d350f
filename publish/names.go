package publish

// Which site a configured host serves. A site is stored under the first name that its host
// had when it was first published. Its state lists the other names, so that it is still found
// when that name is removed from the configuration.

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strings"
	"sync/atomic"
)

// host is an entry of hosts in the configuration.
type host struct {
	names        []string
	previewNames []string // its wildcards, if they serve previews
	site         atomic.Pointer[Site]
}

// hostTable is the configured hosts.
type hostTable struct {
	all    []*host
	byName map[string]*host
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
	if s.hasJoined() {
		s.copySplitSites(table)
	}
	s.bind(table)
	for _, site := range s.Published() {
		site.maintainSoon() // to record new names, or to use a higher limit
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
			offer(h, s.site(name))
		}
	}
	for _, site := range s.Published() {
		v, owner := site.current.Load(), table.byName[site.name]
		for _, name := range v.Names {
			if h := table.byName[name]; h != nil && sites[owner] != site {
				owner = h
				offer(h, site)
			} else if h != nil && h != owner && (len(v.Versions) > 0 || sites[h].isOutdatedCopyOf(site)) {
				splitFrom[h] = site
			}
		}
	}
	s.assignWildcardSites(sites)
	return sites, splitFrom
}

// assignWildcardSites lets a host keep a site that was stored under its wildcard before it had previews.
func (s *Sites) assignWildcardSites(sites map[*host]*Site) {
	for h := range sites {
		for _, name := range h.previewNames {
			site := s.lookup(name)
			if site != nil && site.exists() && !sites[h].exists() && !slices.Contains(slices.Collect(maps.Values(sites)), site) {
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
	if theirs.head.after(ours.head) && slices.Contains(theirs.Names, s.name) {
		return true // other was changed under this name since
	}
	shared := func(name string) bool { return name == other.name || slices.Contains(theirs.Names, name) }
	return len(theirs.Versions) > 0 && !slices.ContainsFunc(ours.Names, shared)
}

// isOutdatedCopyOf reports whether s was split off other, has no live version of its own, and
// other was changed under s's name since. s may then have files that the change forgot.
func (s *Site) isOutdatedCopyOf(other *Site) bool {
	ours, theirs := s.current.Load(), other.current.Load()
	if len(ours.Versions) == 0 || !theirs.head.after(ours.head) || !slices.Contains(theirs.Names, s.name) {
		return false
	}
	return slices.Contains(theirs.History.Changes, ours.History.Activations[ours.liveID()].Change)
}

// copySplitSites gives a host that was split off another its own copy of their site. Each node
// copies by itself; if they copy different states, those merge as usual.
func (s *Sites) copySplitSites(table *hostTable) {
	if len(table.all) == 0 {
		return
	}
	sites, splitFrom := s.assign(table)
	for h, from := range splitFrom {
		if to := sites[h]; (!to.exists() || to.isOutdatedCopyOf(from)) && !from.copying.Load() {
			to.report(to.copyFrom(from, h.names))
		}
	}
}

func (s *Site) copyFrom(from *Site, names []string) error {
	if _, err := s.sites.admit(s.name); err != nil {
		return err
	}
	from.disk.Lock() // against a collection
	v := from.current.Load()
	err := s.blobs.link(from.blobs, v.files())
	from.disk.Unlock()
	if err != nil {
		return err
	}
	return s.rename(v, sortedSet(names))
}

// recordNames adds names that the site's host has gained to the state.
func (s *Site) recordNames() error {
	v := s.current.Load()
	added := slices.DeleteFunc(s.Names(), func(name string) bool { return slices.Contains(v.Names, name) || s.sites.site(name).exists() })
	if len(added) == 0 || len(v.Versions) == 0 {
		return nil
	}
	return s.rename(v, sortedSet(v.Names, added))
}

// rename activates v with other names.
func (s *Site) rename(v *snapshot, names []string) error {
	next := *v
	next.head.Time = derivedChangeID(v.head, []byte(strings.Join(names, " ")))
	next.Names, next.Ancestors = names, v.lineage()
	next.History.add(next.head.Time)
	if err := next.seal(); err != nil {
		return err
	}
	return s.activate(&next)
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
// stored under.
func (s *Site) Names() []string {
	if h := s.host(); h != nil {
		return slices.Clone(h.names)
	}
	return []string{s.name}
}

// displayName returns the name of the site in lists and messages.
func (s *Site) displayName() string {
	if names := s.Names(); !slices.Contains(names, s.name) {
		return names[0]
	}
	return s.name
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
// site that is stored under that name and that no host serves.
func (s *Sites) Site(name string, unserved bool) (*Site, error) {
	hosts := s.hosts.Load().byName
	if h := cmp.Or(hosts[name], hosts[canonicalHost(name)]); h != nil {
		return h.site.Load(), nil
	}
	if preview := s.preview(canonicalHost(name), unserved); preview != nil {
		return preview, nil
	}
	stored := s.lookup(name)
	if unserved && stored != nil && stored.exists() && stored.host() == nil {
		return stored, nil
	}
	if h := hosts[s.node.Host(name)]; h != nil {
		return h.site.Load(), nil
	}
	return nil, fail(ErrNotFound, "%.260q is not a published host: set origin: published for it under hosts in the configuration", name)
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
	if len(v.Versions) == 0 || slices.Contains(s.Names(), name) {
		return nil
	}
	if live := v.Versions[0]; live.Host != "" && live.Host != name {
		return fail(ErrInvalid, "%.260q matches only a wildcard, so this would change the site that was published as %q. "+
			"For a separate site, give the name its own entry under hosts, or set previews: true. To change the shared site, use --host %q", name, live.Host, s.displayName())
	}
	return nil
}
