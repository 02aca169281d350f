package purged

// invalidations.go records the URLs and groups that unsafe requests have invalidated (RFC 9111 4.4, RFC
// 9875 3). Their table is separate, so they cannot displace purges. An invalidation cannot wait or
// fail, so those that exceed their host's share of the table go to a fixed overflow table. If two unswept
// hashes collide there, everything in that slot is invalidated, which may remove too much but never too little.
// That applies only to the hosts that have used the overflow table.

import (
	"sync/atomic"

	"edgecdn/cache/store"
	"edgecdn/internal/share"
)

// The overflow table takes 16 bytes per slot.
const (
	overflowBits  = 16
	overflowSlots = 1 << overflowBits
)

// Values that stand for the hash of a host.
const (
	anyHost = 0 // the host is not known
	noHost  = 2 // the host is recorded separately
)

// invalidations holds the unswept invalidations. Readers are lock-free; writers hold generations.mu.
type invalidations struct {
	newestOrder atomic.Uint64 // the order of the latest invalidation
	mainTable   atomic.Pointer[generationTable]
	overflow    atomic.Pointer[overflowTable] // nil until it is needed
	entryCount  atomic.Int64                  // number of entries in mainTable
	shares      share.Ledger[uint64]          // those entries, by host; guarded by generations.mu
	// overflowedHosts has the order of each host's latest entry in overflow.
	overflowedHosts atomic.Pointer[generationTable]

	journal   *Journal    // may be nil
	journalOK atomic.Bool // there is a journal, and its last write succeeded
}

// An invalidation covers one hash or, if wholeSlot is set, all hashes in its overflow slot.
type invalidation struct {
	hash, order uint64
	wholeSlot   bool
	source
}

// source says which host an invalidation belongs to, and whether it exceeded that host's share.
type source struct {
	host       uint64 // as in store.Meta
	overflowed bool
}

// An entry of the main table has its host in place of staleAt, which only soft purges use.
func (g *generation) host() uint64        { return uint64(g.staleAt.Load()) }
func (g *generation) setHost(host uint64) { g.staleAt.Store(int64(host)) }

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
		m.hardOrder = max(m.hardOrder, v.matchOverflow(overflow, meta.URL, meta.Host, above))
		for _, hash := range meta.Groups {
			m.hardOrder = max(m.hardOrder, v.matchOverflow(overflow, hash, meta.Host, above))
		}
	}
	return m.hardOrder
}

func (v *invalidations) matchOverflow(p *overflowTable, hash, host, above uint64) uint64 {
	at := &p[hash>>(64-overflowBits)]
	order := at.order.Load()
	if order <= above {
		return 0
	}
	stored := at.hash.Load()
	if stored == hash || (stored == 0 && v.hasOverflowed(host, above)) {
		return order
	}
	return 0
}

// hasOverflowed reports whether the overflow table may have an entry of a host after an order.
func (v *invalidations) hasOverflowed(host, above uint64) bool {
	var m match
	hosts := v.overflowedHosts.Load()
	m.addName(hosts, host, above)
	m.addName(hosts, anyHost, above)
	return m.hardOrder != 0 || host == anyHost
}

// fitsMainTable reports whether a new invalidation is in the main table already, or within its host's share.
func (v *invalidations) fitsMainTable(hash, host uint64) bool {
	if v.mainTable.Load().find(max(hash, 1)) != nil {
		return true
	}
	return v.shares.Check(share.Holder[uint64]{Group: host}, 1, generationsMax) == share.Allowed
}

// record records an invalidation and reports a collision. The caller advances the counter afterwards.
func (v *invalidations) record(e invalidation, swept uint64) (collided bool) {
	switch {
	case e.wholeSlot || e.overflowed:
		collided = v.recordInOverflow(e, swept)
	case !v.recordInMainTable(e, swept): // a journal of release 0.12 does not say what has overflowed
		e.host = anyHost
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
	at.setHost(e.host)
	at.key.Store(hash)
	v.shares.Take(share.Holder[uint64]{Group: e.host}, 1)
	v.entryCount.Store(int64(t.usedSlots))
	return true
}

// recordInOverflow records an invalidation in the overflow table, and reports a collision. A swept slot
// counts as free.
func (v *invalidations) recordInOverflow(e invalidation, swept uint64) (collided bool) {
	if v.overflow.Load() == nil {
		v.overflow.Store(new(overflowTable))
	}
	v.recordOverflowedHost(e.host, e.order, swept) // first, because readers check it last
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

func (v *invalidations) recordOverflowedHost(host, order, swept uint64) {
	t := v.overflowedHosts.Load()
	if t.usedSlots >= generationsMax-1 {
		host = anyHost
	}
	key := max(host, 1)
	if at := t.find(key); at != nil {
		at.hardOrder.Store(max(at.hardOrder.Load(), order))
		return
	}
	if 2*(t.usedSlots+1) > len(t.slots) {
		t = t.copyUnswept(swept, 1)
		v.overflowedHosts.Store(t)
	}
	at := t.allocSlot(key)
	at.hardOrder.Store(order)
	at.key.Store(key)
}

// rebuild drops the swept names, and reserves capacity for more entries.
func (v *invalidations) rebuild(swept uint64, more int) *generationTable {
	t := v.mainTable.Load().copyUnswept(swept, more)
	v.mainTable.Store(t)
	v.entryCount.Store(int64(t.usedSlots))
	v.overflowedHosts.Store(v.overflowedHosts.Load().copyUnswept(swept, 0))
	v.shares = share.Ledger[uint64]{}
	for i := range t.slots {
		if at := &t.slots[i]; at.key.Load() != 0 {
			v.shares.Take(share.Holder[uint64]{Group: at.host()}, 1)
		}
	}
	return t
}

// listUnswept lists the invalidations after an order.
func (v *invalidations) listUnswept(swept uint64) (all []invalidation) {
	names := v.mainTable.Load()
	for i := range names.slots {
		if at := &names.slots[i]; at.hardOrder.Load() > swept {
			all = append(all, invalidation{at.key.Load(), at.hardOrder.Load(), false, source{host: at.host()}})
		}
	}
	for i, overflow := uint64(0), v.overflow.Load(); overflow != nil && i < overflowSlots; i++ {
		if hash, order := overflow[i].hash.Load(), overflow[i].order.Load(); order > swept {
			all = append(all, invalidation{hash | i<<(64-overflowBits), order, hash == 0, source{noHost, true}})
		}
	}
	hosts := v.overflowedHosts.Load()
	for i := range hosts.slots { // any entry of a host records that the host has overflowed
		if host, order := hosts.slots[i].key.Load(), hosts.slots[i].hardOrder.Load(); order > swept {
			all = append(all, invalidation{hash: host, order: order, source: source{host, true}})
		}
	}
	return all
}

// invalidate implements Table.Invalidate. hostWithPort differs from host if releases up to 0.11 used another hash.
func (g *generations) invalidate(host, hostWithPort uint64, hashes []uint64) uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	order := g.order.Load() + 1
	for _, hash := range hashes {
		e := invalidation{hash: hash, order: order, source: source{host, !g.invalidations.fitsMainTable(hash, host)}}
		g.addInvalidation(e)
		if e.overflowed && hostWithPort != host {
			e.host = hostWithPort
			g.addInvalidation(e)
		}
	}
	g.order.Store(order)
	signal(g.wakeSweep)
	return order
}

// addInvalidation records e in the table and in the journal. The caller holds mu.
func (g *generations) addInvalidation(e invalidation) {
	if g.invalidations.record(e, g.sweptOrder.Load()) {
		g.stats.InvalidShared.Add(1)
	}
	if j := g.invalidations.journal; j != nil {
		j.add(e)
	}
}
