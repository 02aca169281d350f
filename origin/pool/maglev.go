package pool

// maglev.go implements consistent hashing (Eisenbud et al., "Maglev", NSDI 2016, 3.4). A hash maps to
// the same endpoint on every node, the load is even, and few hashes move when endpoints are added or
// removed. A table includes the unusable endpoints of its tier too: only their hashes are spread over
// the others, and they return when the endpoint recovers.

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/zeebo/xxh3"
)

// maglevSize is a prime, about 64 times endpointsMax.
const maglevSize = 16381

type maglev struct {
	entries [maglevSize]uint16 // indexes into members
	members []*endpoint
}

// newMaglev builds a table. In each round, every endpoint takes the next free entry in its own
// permutation. An endpoint with half the highest weight takes one every second round.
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

// nthChoice returns the n-th choice of endpoint for a hash.
func (m *maglev) nthChoice(hash uint64, n int) *endpoint {
	step := hash>>32%(maglevSize-1) + 1
	return m.members[m.entries[(hash+uint64(n)*step)%maglevSize]]
}

// pickByHash returns the endpoint in list for a hash. An endpoint in slow start takes over its hashes
// gradually. Until then, a hash stays on the endpoint that it had before, so it moves only once. Called
// with mu held.
func (p *Pool) pickByHash(now time.Time, hash uint64, list []*endpoint) *endpoint {
	tier := list[0].spec.Priority
	final := p.maglevTable(tableKey{tier: tier}).firstAccepted(hash, func(e *endpoint) bool { return slices.Contains(list, e) })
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
	return cmp.Or(p.maglevTable(tableKey{tier, final.generation}).firstAccepted(hash, ready), final)
}

// firstAccepted returns the first choice for a hash that satisfies accept, or nil.
func (m *maglev) firstAccepted(hash uint64, accept func(*endpoint) bool) *endpoint {
	for n := range 8 * len(m.members) {
		if e := m.nthChoice(hash, n); accept(e) {
			return e
		}
	}
	return nil
}

// tableKey selects the endpoints of a tier: those added before a generation, or all for 0.
type tableKey struct{ tier, beforeGeneration int }

// maglevTable returns the table for key, and builds it if necessary. Called with mu held.
func (p *Pool) maglevTable(key tableKey) *maglev {
	if p.maglevTables[key] == nil {
		var members []*endpoint
		for _, e := range p.endpoints {
			if e.spec.Priority == key.tier && *e.spec.Weight > 0 && (key.beforeGeneration == 0 || e.generation < key.beforeGeneration) {
				members = append(members, e)
			}
		}
		// The order of DNS answers must not matter.
		slices.SortFunc(members, func(a, b *endpoint) int { return strings.Compare(a.address, b.address) })
		p.maglevTables[key] = newMaglev(members)
	}
	return p.maglevTables[key]
}
