package purged

// fence.go hides stored objects while the node may have missed purges.
//
// The fence takes an order like a purge, so hits need no extra check. Objects fetched before it count as
// missing: they are not served, revalidated or used on errors. Later fetches are stored and used as usual.
// Nothing is deleted or marked, so objects that were not purged return when the fence is lifted.

// Fence hides all objects whose fetch began before now, until Unfence. It replaces any earlier fence and
// returns the new order.
func (t *Table) Fence() (order uint64) {
	t.stats.Fenced.Store(1)
	return t.purges.raiseFence()
}

// Unfence lifts the fence.
func (t *Table) Unfence() {
	t.purges.fenceOrder.Store(0)
	t.stats.Fenced.Store(0)
}

// raiseFence sets the fence before the counter, so that a reader of the new counter sees the fence.
func (g *generations) raiseFence() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	order := g.order.Load() + 1
	g.fenceOrder.Store(order)
	g.order.Store(order)
	return order
}
