package dnsgeo

// fleet.go prepares the nodes for answering queries. It sorts them, so that all responders use the same
// order, groups them into sites, and records why a node is excluded from answers.

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"edgecdn/dnsgeo/geo"
)

// fleet is an immutable view of all nodes and their sites.
type fleet struct {
	sourceNodes []Node      // the nodes that it was built from, sorted
	nodes       []fleetNode // sorted by name
	sites       []site      // in the order of their first nodes
	// lastHealthy lists the most recently healthy nodes for each name with when_down: last.
	lastHealthy map[string][numFamilies][]string
}

// family is an address family. Nodes are chosen for each separately, because a client may support only
// one.
type family uint8

const (
	ipv4 family = iota
	ipv6
	numFamilies
)

func (f family) String() string { return [numFamilies]string{"IPv4", "IPv6"}[f] }

// fleetNode is a Node with the values that the fleet derives from it.
type fleetNode struct {
	*Node
	siteIndex       int    // index in fleet.sites
	exclusionReason string // why the node is excluded from answers; "" if it is eligible
	hash            uint64 // hash of Name
	addresses       [numFamilies][]netip.Addr
	effectiveWeight int // Weight, scaled by the percentage that is not shed
}

// site is a PoP: a group of nodes at one location.
type site struct {
	name           string
	siteLocation   // valid if located
	hasCoordinates bool
	hash           uint64
	stats          *SiteStats
	byFamily       [numFamilies]siteNodes
}

// siteNodes lists the nodes of a site that have an address of one family.
type siteNodes struct {
	nodes           []int // indexes in fleet.nodes
	shedPercent     int   // percentage of clients sent to the next site
	hasEligibleNode bool  // at least one node is eligible for answers
}

// newFleet builds a fleet from nodes. prev is the fleet that it replaces, or nil.
func newFleet(z *zones, nodes []Node, prev *fleet) *fleet {
	f := &fleet{sourceNodes: sortedNodes(nodes), lastHealthy: make(map[string][numFamilies][]string)}
	leave := z.exclusionConfig.forNodes(f.sourceNodes)
	for i := range f.sourceNodes {
		n := &f.sourceNodes[i]
		m := fleetNode{Node: n, exclusionReason: exclusionReason(n, &leave), hash: xxh3.HashString(n.Name)}
		for _, a := range n.Addresses {
			if a = a.Unmap(); a.Is4() {
				m.addresses[ipv4] = append(m.addresses[ipv4], a)
			} else if a.Is6() {
				m.addresses[ipv6] = append(m.addresses[ipv6], a.WithZone(""))
			}
		}
		// At least 1, so that a node can be chosen even if all shed 100%.
		m.effectiveWeight = max(1, cmp.Or(n.Weight, 100)*(100-min(max(n.Shed, 0), 100)))
		m.siteIndex = f.ensureSite(n)
		f.nodes = append(f.nodes, m)
	}
	f.omitUnreachable()
	for i := range f.nodes {
		m := &f.nodes[i]
		for family := range numFamilies {
			if len(m.addresses[family]) > 0 {
				f.sites[m.siteIndex].byFamily[family].add(i, m)
			}
		}
	}
	f.recordLastHealthy(z, prev)
	return f
}

func (s *siteNodes) add(i int, m *fleetNode) {
	s.nodes = append(s.nodes, i)
	if m.exclusionReason != "" {
		return
	}
	// Load moves within a site first, so the site sheds only the minimum of its nodes' percentages.
	shed := min(max(m.Shed, 0), 100)
	if s.hasEligibleNode {
		shed = min(shed, s.shedPercent)
	}
	s.shedPercent, s.hasEligibleNode = shed, true
}

func sortedNodes(nodes []Node) []Node {
	nodes = slices.Clone(nodes)
	slices.SortFunc(nodes, func(a, b Node) int { return strings.Compare(a.Name, b.Name) })
	nodes = slices.CompactFunc(nodes, func(a, b Node) bool { return a.Name == b.Name })
	return nodes[:min(len(nodes), nodesMax)]
}

// ensureSite returns the index of a node's site, adding the site if it is new. A site takes its
// coordinates from the first node that has any.
func (f *fleet) ensureSite(n *Node) int {
	name := cmp.Or(n.Site, n.Name)
	for i := range f.sites {
		if f.sites[i].name == name {
			if s := &f.sites[i]; !s.hasCoordinates && n.Coordinates != nil {
				s.siteLocation, s.hasCoordinates = newSiteLocation(*n.Coordinates), true
			}
			return i
		}
	}
	s := site{name: name, hasCoordinates: n.Coordinates != nil, hash: xxh3.HashString("site " + name)}
	if s.hasCoordinates {
		s.siteLocation = newSiteLocation(*n.Coordinates)
	}
	f.sites = append(f.sites, s)
	return len(f.sites) - 1
}

// forNodes returns the rules that apply to nodes: if no eligible node is warm, the cold ones are used.
func (l Leave) forNodes(nodes []Node) Leave {
	if !slices.ContainsFunc(nodes, func(n Node) bool { return !n.Cold && exclusionReason(&n, &l) == "" }) {
		l.Cold = new(false)
	}
	return l
}

// exclusionReason returns why a node is excluded from answers, or "".
func exclusionReason(n *Node, leave *Leave) string {
	switch {
	case n.Excluded != "":
		return n.Excluded
	case n.Cold && (leave.Cold == nil || *leave.Cold):
		return excludedCold
	case leave.Lag > 0 && n.Lag > leave.Lag:
		return fmt.Sprintf("%s, more than %v", excludedLagging, leave.Lag)
	}
	return ""
}

// recordLastHealthy records the healthy nodes of each name with when_down: last. A name that has none
// keeps its list from prev.
func (f *fleet) recordLastHealthy(z *zones, prev *fleet) {
	for _, d := range z.dynamicNames {
		if d.whenDown != "last" {
			continue
		}
		var healthy [numFamilies][]string
		for family := range numFamilies {
			for i := range f.nodes {
				if m := &f.nodes[i]; m.exclusionReason == "" && len(m.addresses[family]) > 0 && d.usesSite(f.sites[m.siteIndex].name) {
					healthy[family] = append(healthy[family], m.Name)
				}
			}
			if len(healthy[family]) == 0 && prev != nil {
				healthy[family] = prev.lastHealthy[d.name][family]
			}
		}
		f.lastHealthy[d.name] = healthy
	}
}

func (d *dynamicName) usesSite(site string) bool {
	return d.sites == nil || d.sites[strings.ToLower(site)]
}

// siteIndex returns the index of the named site, ignoring case, or -1.
func (f *fleet) siteIndex(name string) int {
	return slices.IndexFunc(f.sites, func(s site) bool { return strings.EqualFold(s.name, name) })
}

// checkSites warns about configured PoP names that have no nodes or differ in case.
func (f *fleet) checkSites(z *zones) (found warnings) {
	if len(f.sites) == 0 {
		return nil
	}
	seen := map[string]bool{"": true}
	check := func(setting string, sites []string) {
		for _, name := range sites {
			if seen[name] {
				continue
			}
			seen[name] = true
			if i := f.siteIndex(name); i < 0 {
				found.add("%s refers to the PoP %s, which has no nodes", setting, name)
			} else if f.sites[i].name != name {
				found.add("%s refers to the PoP %s, which is read as %s", setting, name, f.sites[i].name)
			}
		}
	}
	for _, apex := range slices.Sorted(maps.Keys(z.byApex)) {
		for _, d := range z.byApex[apex].cfg.Dynamic {
			check("dynamic name "+d.Name, d.Sites)
		}
	}
	p := z.locator
	for key, table := range map[string]map[string][]string{"countries": p.cfg.Countries, "continents": p.cfg.Continents, "asns": p.cfg.ASNs} {
		for _, sites := range table {
			check("places."+key, sites)
		}
	}
	for i := range p.MapFileLocations {
		check(p.cfg.Map, []string{p.MapFileLocations[i].Site})
	}
	return found
}

func samePoint(a, b *geo.Point) bool { return a == b || a != nil && b != nil && *a == *b }

// needsRebuild reports whether nodes have changed enough to require a new fleet.
func (f *fleet) needsRebuild(z *zones, nodes []Node) bool {
	nodes = sortedNodes(nodes)
	return !slices.EqualFunc(f.sourceNodes, nodes, func(a, b Node) bool {
		// Load and Lag change constantly, so compare only their effects.
		same := a.Name == b.Name && a.Site == b.Site && samePoint(a.Coordinates, b.Coordinates) && slices.Equal(a.Addresses, b.Addresses) &&
			a.Port == b.Port && a.HTTPS == b.HTTPS && a.H2 == b.H2 && a.H3 == b.H3 && a.Weight == b.Weight && a.Shed == b.Shed &&
			a.Warning == b.Warning && a.Unreachable == b.Unreachable
		return same && exclusionReason(&a, &z.exclusionConfig) == exclusionReason(&b, &z.exclusionConfig)
	})
}
