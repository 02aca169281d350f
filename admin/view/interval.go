package view

// IntervalRow is a key of a top list with its count over an interval, without decay.
type IntervalRow struct {
	List             string // one of ListNames
	Route, Host      string // the configured and the requested host
	Key, Scheme, Why string // as in Row
	Count            uint64
}

// IntervalRows returns all top lists since the last call with reset.
func (c *recorder) IntervalRows(reset bool) (rows []IntervalRow) {
	for list, name := range ListNames {
		c.lock.Lock() // for one list at a time, because requests wait for it
		l := &c.intervalLists.lists[list]
		for i := range l.rank {
			if s := &l.slots[i]; l.rank[i] > 0 {
				row := c.intervalLists.row(list, i)
				rows = append(rows, IntervalRow{name, s.route, Printable(string(l.keys[i][:s.hostEnd])), row.Key, row.Scheme, row.Why, uint64(s.count)})
			}
		}
		if reset {
			clear(l.rank[:])
		}
		c.lock.Unlock()
	}
	return rows
}
