package dnsgeo

// The nodes as answers need them: sorted, so that every responder has the same
// order, with sites, and with what keeps each out of the answers.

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

// fleet is never changed once it is made.
type fleet struct {
	input []Node      // that it was made of, sorted
	nodes []fleetNode // by name
	sites []site      // by name
	// last are the nodes that were good last, for each name whose policy wants to
	// know.
	lastHealthy map[string][numFamilies][]string
}

// family is IPv4 or IPv6. Clients ask for the addresses of one, and may have no other.
type family uint8

const (
	ipv4 family = iota
	ipv6
	numFamilies
)

func (f family) String() string { return [numFamilies]string{"IPv4", "IPv6"}[f] }

// member is a node of the fleet.
type fleetNode struct {
	*Node
	site            int    // in fleet.sites
	exclusion       string // why it is not in answers; "" if it may be
	hash            uint64 // of its name
	addresses       [numFamilies][]netip.Addr
	effectiveWeight int // weight that shedding leaves it
}

// site is where nodes are.
type site struct {
	name        string
	destination // valid if placed
	located     bool
	hash        uint64
	stats       *SiteStats
	byFamily    [numFamilies]siteNodes
}

// siteNodes are the nodes of a site that have an address of a family.
type siteNodes struct {
	nodes  []int // in fleet.nodes
	shed   int   // percent of the clients that go on to the next site
	usable bool  // one of them may be in answers
}

// newFleet makes a fleet of nodes; before is the one that it follows.
func newFleet(z *zones, nodes []Node, prev *fleet) *fleet {
	f := &fleet{input: sortedNodes(nodes), lastHealthy: make(map[string][numFamilies][]string)}
	leave := z.leave
	if !slices.ContainsFunc(f.input, func(n Node) bool { return !n.Cold && exclusionReason(&n, &leave) == "" }) {
		// Where nobody is warm, as in a new cluster, somebody has to begin.
		cold := false
		leave.Cold = &cold
	}
	for i := range f.input {
		n := &f.input[i]
		m := fleetNode{Node: n, exclusion: exclusionReason(n, &leave), hash: xxh3.HashString(n.Name)}
		for _, a := range n.Addresses {
			if a = a.Unmap(); a.Is4() {
				m.addresses[ipv4] = append(m.addresses[ipv4], a)
			} else if a.Is6() {
				m.addresses[ipv6] = append(m.addresses[ipv6], a.WithZone(""))
			}
		}
		// Never 0: where all shed everything somebody must serve.
		m.effectiveWeight = max(1, cmp.Or(n.Weight, 100)*(100-min(max(n.Shed, 0), 100)))
		m.site = f.ensureSite(n)
		f.nodes = append(f.nodes, m)
	}
	for i := range f.nodes {
		m := &f.nodes[i]
		for family := range numFamilies {
			if len(m.addresses[family]) > 0 {
				f.sites[m.site].byFamily[family].add(i, m)
			}
		}
	}
	f.recordLastHealthy(z, prev)
	return f
}

func (s *siteNodes) add(i int, m *fleetNode) {
	s.nodes = append(s.nodes, i)
	if m.exclusion != "" {
		return
	}
	// The nodes of a site help each other first: the site sheds what all of them do.
	shed := min(max(m.Shed, 0), 100)
	if s.usable {
		shed = min(shed, s.shed)
	}
	s.shed, s.usable = shed, true
}

func sortedNodes(nodes []Node) []Node {
	nodes = slices.Clone(nodes)
	slices.SortFunc(nodes, func(a, b Node) int { return strings.Compare(a.Name, b.Name) })
	nodes = slices.CompactFunc(nodes, func(a, b Node) bool { return a.Name == b.Name })
	return nodes[:min(len(nodes), nodesMax)]
}

// siteOf returns the index of a node's site, which is made if it is new. Where
// nodes of a site say different places the first of them counts.
func (f *fleet) ensureSite(n *Node) int {
	name := cmp.Or(n.Site, n.Name)
	for i := range f.sites {
		if f.sites[i].name == name {
			if s := &f.sites[i]; !s.located && n.Coordinates != nil {
				s.destination, s.located = newDestination(*n.Coordinates), true
			}
			return i
		}
	}
	s := site{name: name, located: n.Coordinates != nil, hash: xxh3.HashString("site " + name)}
	if s.located {
		s.destination = newDestination(*n.Coordinates)
	}
	f.sites = append(f.sites, s)
	return len(f.sites) - 1
}

// awayOf says what keeps a node out of the answers.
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

// remember notes for each name which nodes are good; a name that has none keeps
// those that were.
func (f *fleet) recordLastHealthy(z *zones, prev *fleet) {
	for _, d := range z.dynamicNames {
		if d.whenDown != "last" {
			continue
		}
		var healthy [numFamilies][]string
		for family := range numFamilies {
			for i := range f.nodes {
				if m := &f.nodes[i]; m.exclusion == "" && len(m.addresses[family]) > 0 && d.usesSite(f.sites[m.site].name) {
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

// siteNamed returns the index of a site, whatever the case of its name; -1 for none.
func (f *fleet) siteIndex(name string) int {
	return slices.IndexFunc(f.sites, func(s site) bool { return strings.EqualFold(s.name, name) })
}

// checkSites finds names of sites in the configuration that no node is at.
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
	for i := range p.Mapped {
		check(p.cfg.Map, []string{p.Mapped[i].Site})
	}
	return found
}

func samePoint(a, b *geo.Point) bool { return a == b || a != nil && b != nil && *a == *b }

// differs reports whether another fleet has to be made.
func (f *fleet) differs(z *zones, nodes []Node) bool {
	nodes = sortedNodes(nodes)
	return !slices.EqualFunc(f.input, nodes, func(a, b Node) bool {
		// Loads and lags move all the time; what they lead to counts.
		same := a.Name == b.Name && a.Site == b.Site && samePoint(a.Coordinates, b.Coordinates) && slices.Equal(a.Addresses, b.Addresses) &&
			a.Port == b.Port && a.HTTPS == b.HTTPS && a.H2 == b.H2 && a.H3 == b.H3 && a.Weight == b.Weight && a.Shed == b.Shed &&
			a.Warning == b.Warning
		return same && exclusionReason(&a, &z.leave) == exclusionReason(&b, &z.leave)
	})
}
