package pool

// maglev.go sends a hash to the same endpoint on every node, evenly, and moves
// little when endpoints come and go (Eisenbud et al., "Maglev", NSDI 2016, 3.4).
// The table is made of all endpoints of a tier. One that is not usable now keeps its
// place: its hashes alone go elsewhere, each to another, and come back to it.

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/zeebo/xxh3"
)

// maglevSize is prime, and some 64 times as much as there may be endpoints.
const maglevSize = 16381

type maglev struct {
	entries [maglevSize]uint16 // indexes of endpoints
	members []*endpoint
}

// newMaglev fills a table: in turns, each endpoint takes the next free place of its
// own permutation, and one of half the weight every second turn.
func newMaglev(members []*endpoint) *maglev {
	m := &maglev{members: members}
	if len(members) == 0 {
		return m
	}
	heaviest := 1
	for _, e := range members {
		heaviest = max(heaviest, *e.spec.Weight)
	}
	type walk struct{ next, skip, credit int }
	walks := make([]walk, len(members))
	for i, e := range members {
		walks[i].next = int(xxh3.HashStringSeed(e.address, 1) % maglevSize)
		walks[i].skip = int(xxh3.HashStringSeed(e.address, 2)%(maglevSize-1)) + 1
	}
	var taken [maglevSize]bool
	for filled := 0; ; {
		for i, e := range members {
			w := &walks[i]
			if w.credit += *e.spec.Weight; w.credit < heaviest {
				continue
			}
			w.credit -= heaviest
			for taken[w.next] {
				w.next = (w.next + w.skip) % maglevSize
			}
			taken[w.next] = true
			m.entries[w.next] = uint16(i)
			if filled++; filled == maglevSize {
				return m
			}
		}
	}
}

// at returns the n-th choice for a hash.
func (m *maglev) nthChoice(hash uint64, n int) *endpoint {
	step := hash>>32%(maglevSize-1) + 1
	return m.members[m.entries[(hash+uint64(n)*step)%maglevSize]]
}

// byHash returns the endpoint in list for a hash. An endpoint in slow start takes its hashes
// over one by one. Until then each goes where it went without that endpoint, so it moves
// only once. Called with mu held.
func (p *Pool) byHash(now time.Time, hash uint64, list []*endpoint) *endpoint {
	tier := list[0].spec.Priority
	final := p.table(tableKey{tier: tier}).first(hash, func(e *endpoint) bool { return slices.Contains(list, e) })
	if final == nil {
		return list[hash%uint64(len(list))]
	}
	threshold := float64(hash*0x9e3779b97f4a7c15>>40) / (1 << 24) // in [0, 1), independent of the table
	ready := func(e *endpoint) bool {
		return slices.Contains(list, e) && threshold < p.effectiveWeight(now, e)/float64(*e.spec.Weight)
	}
	if ready(final) {
		return final
	}
	return cmp.Or(p.table(tableKey{tier, final.generation}).first(hash, ready), final)
}

// first returns the first choice for a hash that is accepted, or nil.
func (m *maglev) first(hash uint64, accept func(*endpoint) bool) *endpoint {
	for n := range 8 * len(m.members) {
		if e := m.nthChoice(hash, n); accept(e) {
			return e
		}
	}
	return nil
}

// tableKey selects the endpoints of a tier: those added before a generation, or all for 0.
type tableKey struct{ tier, before int }

// table is called with mu held.
func (p *Pool) table(key tableKey) *maglev {
	if p.tables[key] == nil {
		var members []*endpoint
		for _, e := range p.endpoints {
			if e.spec.Priority == key.tier && *e.spec.Weight > 0 && (key.before == 0 || e.generation < key.before) {
				members = append(members, e)
			}
		}
		// The order of DNS answers must not matter.
		slices.SortFunc(members, func(a, b *endpoint) int { return strings.Compare(a.address, b.address) })
		p.tables[key] = newMaglev(members)
	}
	return p.tables[key]
}
