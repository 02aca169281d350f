package purged

// invalidations.go records what unsafe requests have changed (RFC 9111 4.4, RFC 9875 3). Its fixed table
// is separate, so it cannot displace purges. If two unswept hashes collide, everything in that slot is
// invalidated: too much, never too little.

import (
	"sync/atomic"

	"edgecdn/cache/store"
)

// The table takes 16 bytes per slot.
const (
	invalidationBits  = 16
	invalidationSlots = 1 << invalidationBits
)

type invalidations struct {
	newest atomic.Uint64 // order
	slots  atomic.Pointer[invalidationTable]
}

type invalidationTable [invalidationSlots]invalidation

type invalidation struct {
	hash  atomic.Uint64 // 0 after a collision
	order atomic.Uint64
}

// match returns the latest invalidation of meta after an order, or 0.
func (v *invalidations) match(meta *store.Meta, above uint64) uint64 {
	slots := v.slots.Load()
	order := slots.order(meta.URL, above)
	for _, hash := range meta.Groups {
		order = max(order, slots.order(hash, above))
	}
	return order
}

func (p *invalidationTable) order(hash, above uint64) uint64 {
	at := &p[hash>>(64-invalidationBits)]
	order := at.order.Load()
	if order <= above {
		return 0
	}
	if of := at.hash.Load(); of != 0 && of != hash {
		return 0
	}
	return order
}

// raise records an invalidation, reusing a swept slot, and reports a collision. The caller holds
// generations.mu and advances the counter afterwards.
func (v *invalidations) raise(hash, order, swept uint64) (shared bool) {
	slots := v.slots.Load()
	if slots == nil {
		slots = new(invalidationTable)
		v.slots.Store(slots)
	}
	at := &slots[hash>>(64-invalidationBits)]
	of := at.hash.Load()
	switch {
	case at.order.Load() <= swept:
		at.hash.Store(hash)
	case of != 0 && of != hash:
		at.hash.Store(0)
		shared = true
	}
	at.order.Store(order)
	v.newest.Store(order)
	return shared
}

// invalidate implements Table.Invalidate.
func (g *generations) invalidate(hashes []uint64, kept *store.Meta, since uint64) (order uint64, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	ok = kept == nil || g.match(kept, since) == match{}
	order = g.order.Load() + 1
	for _, hash := range hashes {
		if slots := g.invalid.slots.Load(); slots == nil || slots.order(hash, g.passed.Load()) == 0 {
			g.backlog.invalidSlots.Add(1)
		}
		if g.invalid.raise(hash, order, g.swept.Load()) {
			g.stats.InvalidShared.Add(1)
		}
	}
	g.order.Store(order)
	signal(g.sweep)
	return order, ok
}
