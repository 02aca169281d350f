package dnsgeo

// Which nodes a client is given. The choice is a function of its arguments: the
// same at every responder that sees the same nodes. What has a memory (probes,
// shedding) is decided before.
//
//	sites      nearest first (distance.go); those that operators prefer for the place before
//	each site  passes part of its clients on while it sheds
//	its nodes  in the order of a weighted rendezvous with the client's network
//	no node    what the name's policy says
//
// All of it is done among the nodes that have an address of the family that is asked
// for, so that no client is left without one while a node has it.

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"
	"github.com/zeebo/xxh3"

	"edgecdn/dnsgeo/geo"
)

// choice is what pick returns.
type choice struct {
	nodes    [numFamilies][]int        // in fleet.nodes, best first; none of a family that was not asked for
	fallback [numFamilies][]netip.Addr // instead of nodes, by policy
	down     bool                      // no node could be in the answer: the policy spoke
	// spread is how many bits of the client's network the choice depends on,
	// beyond its place.
	hashedBits uint8
	site       *SiteStats // of the first node
}

// Reason is a step of a choice, for people.
type Reason struct {
	Subject string `json:"subject"` // "site fra", "node fra-1", "policy"
	Text    string `json:"text"`
}

// reasons collects them where somebody wants to know.
type reasonList struct{ list []Reason }

func (r *reasonList) add(subject, format string, args ...any) {
	if r != nil {
		r.list = append(r.list, Reason{subject, fmt.Sprintf(format, args...)})
	}
}

// spreadKey is the client's network as the rendezvous sees it, and its length.
func clientHash(client netip.Prefix) (key uint64, bits uint8) {
	bits = uint8(min(client.Bits(), geo.NetworkBits(client.Addr())))
	masked, err := client.Addr().Prefix(int(bits))
	if err != nil {
		return 0, 0
	}
	a := masked.Addr().As16()
	return xxh3.Hash(a[:]), bits
}

// draw is a number in (0,1) that a client's network and a name always have.
func hashFraction(key, hash uint64) float64 {
	var b [16]byte
	binary.LittleEndian.PutUint64(b[:], key)
	binary.LittleEndian.PutUint64(b[8:], hash)
	return (float64(xxh3.Hash(b[:])>>11) + 0.5) / (1 << 53)
}

// ranked is a site with its place in the order for a client.
type rankedSite struct {
	site        int
	preference  int  // 0 for the first that operators prefer
	path        path // if the distance is unknown, longer than any real path
	hasDistance bool // it is a distance
}

// reason explains the site's rank for a client.
func (r *rankedSite) reason(location *geo.Location) string {
	text := "distance unknown, ranked by a hash of the client's network"
	if r.hasDistance {
		text = r.path.String()
	}
	if r.preference < len(location.Prefer) {
		text += ", preferred for " + location.PreferBy
	}
	return text
}

// byFamily adds what was said for each family, once where it is the same.
func (r *reasonList) mergeFamilies(perFamily *[numFamilies]reasonList) {
	if r == nil {
		return
	}
	if slices.Equal(perFamily[ipv4].list, perFamily[ipv6].list) {
		r.list = append(r.list, perFamily[ipv4].list...)
		return
	}
	for family := range numFamilies {
		for _, reason := range perFamily[family].list {
			r.add(reason.Subject, "%s (%s)", reason.Text, family)
		}
	}
}

var (
	onlyIPv4     = []family{ipv4}
	onlyIPv6     = []family{ipv6}
	bothFamilies = []family{ipv4, ipv6}
)

// familiesOf lists the families of addresses that a type of record names.
func familiesOf(qtype uint16) []family {
	switch qtype {
	case dns.TypeA:
		return onlyIPv4
	case dns.TypeAAAA:
		return onlyIPv6
	}
	return bothFamilies
}

// pick chooses the nodes that a client at a place is answered with, for each of the
// families that it asks for.
func pick(location *geo.Location, client netip.Prefix, f *fleet, d *dynamicName, families []family, trace *reasonList) choice {
	var c choice
	key, bits := clientHash(client)
	var buf [16]rankedSite
	order := rankSites(buf[:0], location, key, f, d, trace)
	if len(order) > 1 && !order[1].hasDistance {
		c.hashedBits = bits
	}
	var perFamily [numFamilies]reasonList
	for _, family := range families {
		var familyTrace *reasonList
		if trace != nil {
			familyTrace = &perFamily[family]
		}
		c.pickFamily(family, f, d, order, key, bits, familyTrace)
		if nodes := c.nodes[family]; len(nodes) > 0 && c.site == nil {
			c.site = f.sites[f.nodes[nodes[0]].site].stats
		}
	}
	trace.mergeFamilies(&perFamily)
	return c
}

// pick chooses among the nodes that have an address of one family.
func (c *choice) pickFamily(family family, f *fleet, d *dynamicName, order []rankedSite, key uint64, bits uint8, trace *reasonList) {
	sites, skipped := 0, false
	for round := range 2 { // in the second, sites that shed take whom they passed on
		for _, r := range order {
			if len(c.nodes[family]) >= d.answers || sites >= d.answerSites {
				break
			}
			s, name := &f.sites[r.site].byFamily[family], f.sites[r.site].name
			if !s.usable {
				continue
			}
			sheds := s.shed > 0 && hashFraction(key, f.sites[r.site].hash)*100 < float64(s.shed)
			if s.shed > 0 && len(order) > 1 {
				c.hashedBits = bits
			}
			if sheds != (round == 1) {
				if round == 0 {
					skipped = true
					trace.add("site "+name, "sheds %d%% of its clients, including this network", s.shed)
				}
				continue
			}
			c.addNodes(family, f, s.nodes, key, bits, d.answers, trace)
			sites++
		}
		if !skipped || len(c.nodes[family]) > 0 {
			break
		}
	}
	if len(c.nodes[family]) == 0 && !otherFamilySuffices(family, f, order) {
		c.applyDownPolicy(family, f, d, order, trace)
	}
}

// servedOtherwise tells whether clients are better off without an address of a family
// than with what the policy says: a node serves the other family, and this one has no
// nodes at all, or is IPv6, without which clients use IPv4 at once.
func otherFamilySuffices(family family, f *fleet, order []rankedSite) bool {
	nodes, other := false, false
	for _, r := range order {
		byFamily := &f.sites[r.site].byFamily
		nodes = nodes || len(byFamily[family].nodes) > 0
		other = other || byFamily[1-family].usable
	}
	return other && (family == ipv6 || !nodes)
}

// rank puts the sites of a name in the order of a client.
func rankSites(order []rankedSite, location *geo.Location, key uint64, f *fleet, d *dynamicName, trace *reasonList) []rankedSite {
	var from clientPoint
	located := location.HasPoint
	if located {
		from = newClientPoint(location.Point.Vector(), location.Country)
	} else if i := f.siteIndex(location.Site); i >= 0 {
		from, located = newClientPoint(f.sites[i].vector, ""), f.sites[i].located
	}
	for i := range f.sites {
		s := &f.sites[i]
		if !d.usesSite(s.name) {
			continue
		}
		r := rankedSite{site: i, preference: len(location.Prefer)}
		if n := slices.IndexFunc(location.Prefer, func(name string) bool { return strings.EqualFold(name, s.name) }); n >= 0 {
			r.preference = n
		}
		if located && s.located {
			r.path, r.hasDistance = from.pathTo(&s.destination), true
		} else { // every site of which this is not known is as good, behind the others
			r.path.km = unknownPathKilometres * (2 - hashFraction(key, s.hash))
		}
		order = append(order, r)
	}
	slices.SortStableFunc(order, func(a, b rankedSite) int {
		return cmp.Or(cmp.Compare(a.preference, b.preference), cmp.Compare(a.path.km, b.path.km), cmp.Compare(a.site, b.site))
	})
	if trace != nil {
		for i, r := range order {
			trace.add("site "+f.sites[r.site].name, "number %d: %s", i+1, r.reason(location))
		}
	}
	return order
}

// take adds nodes of a site until the answer is full.
func (c *choice) addNodes(family family, f *fleet, nodes []int, key uint64, bits uint8, answers int, trace *reasonList) {
	type scored struct {
		node  int
		score float64
	}
	var buf [16]scored
	found := buf[:0]
	for _, i := range nodes {
		m := &f.nodes[i]
		if m.exclusion != "" {
			trace.add("node "+m.Name, "not in answers: %s", m.exclusion)
			continue
		}
		// Weighted rendezvous: each node is first for its share of networks, and
		// one that leaves moves its own clients alone.
		found = append(found, scored{i, -float64(m.effectiveWeight) / math.Log(hashFraction(key, m.hash))})
	}
	if len(found) > 1 {
		c.hashedBits = bits
	}
	slices.SortStableFunc(found, func(a, b scored) int { return cmp.Compare(b.score, a.score) })
	for _, s := range found {
		m := &f.nodes[s.node]
		if len(c.nodes[family]) >= answers {
			trace.add("node "+m.Name, "eligible, but the answer is full")
			continue
		}
		c.nodes[family] = append(c.nodes[family], s.node)
		trace.add("node "+m.Name, "number %d in the answer", len(c.nodes[family]))
	}
}

// whenDown follows the name's policy: no node may be in the answer.
func (c *choice) applyDownPolicy(family family, f *fleet, d *dynamicName, order []rankedSite, trace *reasonList) {
	c.down = true
	for _, r := range order {
		for _, i := range f.sites[r.site].byFamily[family].nodes {
			trace.add("node "+f.nodes[i].Name, "not in answers: %s", f.nodes[i].exclusion)
		}
	}
	trace.add("policy", "no node is available: %s", d.whenDown)
	switch d.whenDown {
	case "fallback":
		for _, a := range d.fallback {
			if a.Is4() == (family == ipv4) {
				c.fallback[family] = append(c.fallback[family], a)
			}
		}
		return
	case "nodata":
		return
	}
	last := f.lastHealthy[d.name][family]
	for _, r := range order {
		for _, i := range f.sites[r.site].byFamily[family].nodes {
			m := &f.nodes[i]
			if m.Excluded == ExcludedByOperator || d.whenDown == "last" && !slices.Contains(last, m.Name) {
				continue
			}
			if len(c.nodes[family]) < d.answers {
				c.nodes[family] = append(c.nodes[family], i)
			}
		}
	}
}
