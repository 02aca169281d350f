package route

// keys_replaced.go records when a reload has replaced a table. Requests in flight keep its routes, and what they fetch
// follows the old settings. So it must not count as newer than a purge that came after the reload.

// SetReplaced records that another table takes effect at a purge order, which must be above 0.
func (t *Table) SetReplaced(order uint64) { t.lastOrder.Store(order - 1) }

// FetchOrder returns the purge order of a fetch with r that begins at order. If r has been replaced, the fetch counts
// as having begun before that.
func (r *Route) FetchOrder(order uint64) uint64 {
	if r.lastOrder == nil { // r is in no table
		return order
	}
	return min(order, r.lastOrder.Load())
}
