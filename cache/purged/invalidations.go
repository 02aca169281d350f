package purged

// invalidations.go records the URLs and groups that unsafe requests have invalidated (RFC 9111 4.4, RFC
// 9875 3). Their table is separate, so they cannot displace purges. An invalidation cannot wait or
// fail, so those that do not fit go to a fixed overflow table. If two unswept hashes collide there,
// everything in that slot is invalidated, which may remove too much but never too little.

import (
	"sync/atomic"

	"edgecdn/cache/store"
)

// The overflow table takes 16 bytes per slot.
const (
	overflowBits  = 16
	overflowSlots = 1 << overflowBits
)

// invalidations holds the unswept invalidations. Readers are lock-free; writers hold generations.mu.
type invalidations struct {
	newestOrder atomic.Uint64 // the order of the latest invalidation
	mainTable   atomic.Pointer[generationTable]
	overflow    atomic.Pointer[overflowTable] // nil until it is needed
	entryCount  atomic.Int64                  // number of entries in mainTable

	journal   *Journal    // may be nil
	journalOK atomic.Bool // there is a journal, and its last write succeeded
}

// An invalidation covers one hash or, if wholeSlot is set, all hashes in its overflow slot.
type invalidation struct {
	hash, order uint64
	wholeSlot   bool
}

type overflowTable [overflowSlots]struct {
	hash  atomic.Uint64 // 0 after a collision
	order atomic.Uint64
}

// match returns the latest invalidation of meta after an order, or 0.
func (v *invalidations) match(meta *store.Meta, above uint64) uint64 {
	var m match
	names := v.mainTable.Load()
	m.addName(names, meta.URL, above)
	for _, hash := range meta.Groups {
		m.addName(names, hash, above)
	}
	if overflow := v.overflow.Load(); overflow != nil {
		m.hardOrder = max(m.hardOrder, overflow.order(meta.URL, above))
		for _, hash := range meta.Groups {
			m.hardOrder = max(m.hardOrder, overflow.order(hash, above))
		}
	}
	return m.hardOrder
}

func (p *overflowTable) order(hash, above uint64) uint64 {
	at := &p[hash>>(64-overflowBits)]
	order := at.order.Load()
	if order <= above {
		return 0
	}
	if stored := at.hash.Load(); stored != 0 && stored != hash {
		return 0
	}
	return order
}

// record records an invalidation and reports a collision. The caller advances the counter afterwards.
func (v *invalidations) record(e invalidation, swept uint64) (collided bool) {
	if e.wholeSlot || !v.recordInMainTable(e, swept) {
		collided = v.recordInOverflow(e, swept)
	}
	v.newestOrder.Store(max(v.newestOrder.Load(), e.order))
	return collided
}

// recordInMainTable records an invalidation in the main table. It reports false if that table is full.
func (v *invalidations) recordInMainTable(e invalidation, swept uint64) bool {
	t, hash := v.mainTable.Load(), max(e.hash, 1)
	if at := t.find(hash); at != nil {
		at.hardOrder.Store(max(at.hardOrder.Load(), e.order))
		return true
	}
	if t.usedSlots >= generationsMax {
		return false
	}
	if 2*(t.usedSlots+1) > len(t.slots) {
		t = v.rebuild(swept, 1)
	}
	at := t.allocSlot(hash)
	at.hardOrder.Store(e.order)
	at.key.Store(hash)
	v.entryCount.Store(int64(t.usedSlots))
	return true
}

// recordInOverflow records an invalidation in the overflow table, and reports a collision. A swept slot
// counts as free.
func (v *invalidations) recordInOverflow(e invalidation, swept uint64) (collided bool) {
	if v.overflow.Load() == nil {
		v.overflow.Store(new(overflowTable))
	}
	at := &v.overflow.Load()[e.hash>>(64-overflowBits)]
	switch stored := at.hash.Load(); {
	case e.wholeSlot:
		at.hash.Store(0)
	case at.order.Load() <= swept:
		at.hash.Store(e.hash)
	case stored != 0 && stored != e.hash:
		at.hash.Store(0)
		collided = true
	}
	at.order.Store(max(at.order.Load(), e.order))
	return collided
}

// rebuild drops the swept names, and reserves capacity for more entries.
func (v *invalidations) rebuild(swept uint64, more int) *generationTable {
	t := v.mainTable.Load().copyUnswept(swept, more)
	v.mainTable.Store(t)
	v.entryCount.Store(int64(t.usedSlots))
	return t
}

// listUnswept lists the invalidations after an order.
func (v *invalidations) listUnswept(swept uint64) (all []invalidation) {
	names := v.mainTable.Load()
	for i := range names.slots {
		if at := &names.slots[i]; at.hardOrder.Load() > swept {
			all = append(all, invalidation{hash: at.key.Load(), order: at.hardOrder.Load()})
		}
	}
	for i, overflow := uint64(0), v.overflow.Load(); overflow != nil && i < overflowSlots; i++ {
		if hash, order := overflow[i].hash.Load(), overflow[i].order.Load(); order > swept {
			all = append(all, invalidation{hash | i<<(64-overflowBits), order, hash == 0})
		}
	}
	return all
}

// invalidate implements Table.Invalidate.
func (g *generations) invalidate(hashes []uint64) uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	order := g.order.Load() + 1
	for _, hash := range hashes {
		e := invalidation{hash: hash, order: order}
		if g.invalidations.record(e, g.sweptOrder.Load()) {
			g.stats.InvalidShared.Add(1)
		}
		if j := g.invalidations.journal; j != nil {
			j.add(e)
		}
	}
	g.order.Store(order)
	signal(g.wakeSweep)
	return order
}
