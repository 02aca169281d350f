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
	nodes    [families][]int        // in fleet.nodes, best first; none of a family that was not asked for
	fallback [families][]netip.Addr // instead of nodes, by policy
	down     bool                   // no node could be in the answer: the policy spoke
	// spread is how many bits of the client's network the choice depends on,
	// beyond its place.
	spread uint8
	site   *SiteStats // of the first node
}

// Reason is a step of a choice, for people.
type Reason struct {
	Subject string `json:"subject"` // "site fra", "node fra-1", "policy"
	Text    string `json:"text"`
}

// reasons collects them where somebody wants to know.
type reasons struct{ list []Reason }

func (r *reasons) add(subject, format string, args ...any) {
	if r != nil {
		r.list = append(r.list, Reason{subject, fmt.Sprintf(format, args...)})
	}
}

// spreadKey is the client's network as the rendezvous sees it, and its length.
func spreadKey(client netip.Prefix) (key uint64, bits uint8) {
	bits = uint8(min(client.Bits(), geo.NetworkBits(client.Addr())))
	masked, err := client.Addr().Prefix(int(bits))
	if err != nil {
		return 0, 0
	}
	a := masked.Addr().As16()
	return xxh3.Hash(a[:]), bits
}

// draw is a number in (0,1) that a client's network and a name always have.
func draw(key, hash uint64) float64 {
	var b [16]byte
	binary.LittleEndian.PutUint64(b[:], key)
	binary.LittleEndian.PutUint64(b[8:], hash)
	return (float64(xxh3.Hash(b[:])>>11) + 0.5) / (1 << 53)
}

// ranked is a site with its place in the order for a client.
type ranked struct {
	site     int
	override int  // 0 for the first that operators prefer
	path     path // if the distance is unknown, longer than any real path
	known    bool // it is a distance
}

// reason explains the site's rank for a client.
func (r *ranked) reason(place *geo.Location) string {
	text := "distance unknown, ranked by a hash of the client's network"
	if r.known {
		text = r.path.String()
	}
	if r.override < len(place.Prefer) {
		text += ", preferred for " + place.PreferBy
	}
	return text
}

// byFamily adds what was said for each family, once where it is the same.
func (r *reasons) byFamily(said *[families]reasons) {
	if r == nil {
		return
	}
	if slices.Equal(said[ipv4].list, said[ipv6].list) {
		r.list = append(r.list, said[ipv4].list...)
		return
	}
	for family := range families {
		for _, one := range said[family].list {
			r.add(one.Subject, "%s (%s)", one.Text, family)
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
func pick(place *geo.Location, client netip.Prefix, f *fleet, d *dynamic, asked []family, why *reasons) choice {
	var c choice
	key, bits := spreadKey(client)
	var few [16]ranked
	order := rank(few[:0], place, key, f, d, why)
	if len(order) > 1 && !order[1].known {
		c.spread = bits
	}
	var said [families]reasons
	for _, family := range asked {
		var of *reasons
		if why != nil {
			of = &said[family]
		}
		c.pick(family, f, d, order, key, bits, of)
		if nodes := c.nodes[family]; len(nodes) > 0 && c.site == nil {
			c.site = f.sites[f.nodes[nodes[0]].site].stats
		}
	}
	why.byFamily(&said)
	return c
}

// pick chooses among the nodes that have an address of one family.
func (c *choice) pick(family family, f *fleet, d *dynamic, order []ranked, key uint64, bits uint8, why *reasons) {
	sites, passed := 0, false
	for round := range 2 { // in the second, sites that shed take whom they passed on
		for _, r := range order {
			if len(c.nodes[family]) >= d.answers || sites >= d.answerSites {
				break
			}
			s, name := &f.sites[r.site].of[family], f.sites[r.site].name
			if !s.usable {
				continue
			}
			sheds := s.shed > 0 && draw(key, f.sites[r.site].hash)*100 < float64(s.shed)
			if s.shed > 0 && len(order) > 1 {
				c.spread = bits
			}
			if sheds != (round == 1) {
				if round == 0 {
					passed = true
					why.add("site "+name, "sheds %d%% of its clients, including this network", s.shed)
				}
				continue
			}
			c.take(family, f, s.nodes, key, bits, d.answers, why)
			sites++
		}
		if !passed || len(c.nodes[family]) > 0 {
			break
		}
	}
	if len(c.nodes[family]) == 0 && !servedOtherwise(family, f, order) {
		c.whenDown(family, f, d, order, why)
	}
}

// servedOtherwise tells whether clients are better off without an address of a family
// than with what the policy says: a node serves the other family, and this one has no
// nodes at all, or is IPv6, without which clients use IPv4 at once.
func servedOtherwise(family family, f *fleet, order []ranked) bool {
	nodes, other := false, false
	for _, r := range order {
		of := &f.sites[r.site].of
		nodes = nodes || len(of[family].nodes) > 0
		other = other || of[1-family].usable
	}
	return other && (family == ipv6 || !nodes)
}

// rank puts the sites of a name in the order of a client.
func rank(order []ranked, place *geo.Location, key uint64, f *fleet, d *dynamic, why *reasons) []ranked {
	var from departure
	placed := place.HasPoint
	if placed {
		from = newDeparture(place.Point.Vector(), place.Country)
	} else if i := f.siteNamed(place.Site); i >= 0 {
		from, placed = newDeparture(f.sites[i].at, ""), f.sites[i].placed
	}
	for i := range f.sites {
		s := &f.sites[i]
		if !d.has(s.name) {
			continue
		}
		r := ranked{site: i, override: len(place.Prefer)}
		if n := slices.IndexFunc(place.Prefer, func(name string) bool { return strings.EqualFold(name, s.name) }); n >= 0 {
			r.override = n
		}
		if placed && s.placed {
			r.path, r.known = from.pathTo(&s.destination), true
		} else { // every site of which this is not known is as good, behind the others
			r.path.km = beyondAnyPath * (2 - draw(key, s.hash))
		}
		order = append(order, r)
	}
	slices.SortStableFunc(order, func(a, b ranked) int {
		return cmp.Or(cmp.Compare(a.override, b.override), cmp.Compare(a.path.km, b.path.km), cmp.Compare(a.site, b.site))
	})
	if why != nil {
		for i, r := range order {
			why.add("site "+f.sites[r.site].name, "number %d: %s", i+1, r.reason(place))
		}
	}
	return order
}

// take adds nodes of a site until the answer is full.
func (c *choice) take(family family, f *fleet, nodes []int, key uint64, bits uint8, answers int, why *reasons) {
	type scored struct {
		node  int
		score float64
	}
	var few [16]scored
	found := few[:0]
	for _, i := range nodes {
		m := &f.nodes[i]
		if m.away != "" {
			why.add("node "+m.Name, "not in answers: %s", m.away)
			continue
		}
		// Weighted rendezvous: each node is first for its share of networks, and
		// one that leaves moves its own clients alone.
		found = append(found, scored{i, -float64(m.alive) / math.Log(draw(key, m.hash))})
	}
	if len(found) > 1 {
		c.spread = bits
	}
	slices.SortStableFunc(found, func(a, b scored) int { return cmp.Compare(b.score, a.score) })
	for _, s := range found {
		m := &f.nodes[s.node]
		if len(c.nodes[family]) >= answers {
			why.add("node "+m.Name, "eligible, but the answer is full")
			continue
		}
		c.nodes[family] = append(c.nodes[family], s.node)
		why.add("node "+m.Name, "number %d in the answer", len(c.nodes[family]))
	}
}

// whenDown follows the name's policy: no node may be in the answer.
func (c *choice) whenDown(family family, f *fleet, d *dynamic, order []ranked, why *reasons) {
	c.down = true
	for _, r := range order {
		for _, i := range f.sites[r.site].of[family].nodes {
			why.add("node "+f.nodes[i].Name, "not in answers: %s", f.nodes[i].away)
		}
	}
	why.add("policy", "no node is available: %s", d.whenDown)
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
	last := f.last[d.name][family]
	for _, r := range order {
		for _, i := range f.sites[r.site].of[family].nodes {
			m := &f.nodes[i]
			if m.Away == AwayOut || d.whenDown == "last" && !slices.Contains(last, m.Name) {
				continue
			}
			if len(c.nodes[family]) < d.answers {
				c.nodes[family] = append(c.nodes[family], i)
			}
		}
	}
}
