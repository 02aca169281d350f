package purged

// counts.go counts what purges match. A response in memory is counted by whoever
// first finds it purged: a request, the count of memory, the sweep, or its departure
// when it is replaced or evicted; store.Stored.Seen says that somebody has. What several
// purges name is counted for the newest of them. What is on disk alone the sweep counts.

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/cache/store"
)

const (
	// countersMax bounds the orders whose counts are remembered.
	countersMax = 1 << 14
	// countRest is how many times as long as a count of memory took the next waits at
	// least, for the processor's sake.
	countRest = 3
)

// counters remember what purges matched, of the newest orders.
type counters struct {
	of sync.Map // order -> *tally

	mu     sync.Mutex
	orders []uint64 // oldest first
}

type counter struct {
	memory, disk           atomic.Int64
	estimate               atomic.Int64 // of disk, until it is counted
	memoryCounted, counted atomic.Bool
}

// begin remembers one more order.
func (t *counters) begin(order uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, known := t.of.LoadOrStore(order, new(counter)); known {
		return
	}
	if len(t.orders) == countersMax {
		t.of.Delete(t.orders[0])
		t.orders = t.orders[1:]
	}
	t.orders = append(t.orders, order)
}

// each calls do for the orders over one up to another.
func (t *counters) each(over, upTo uint64, do func(*counter)) {
	t.of.Range(func(order, n any) bool {
		if order := order.(uint64); order > over && order <= upTo {
			do(n.(*counter))
		}
		return true
	})
}

// reset begins the counts that a pass makes of what is on disk: a pass that was broken
// off left some.
func (t *counters) reset(over, upTo uint64) { t.each(over, upTo, func(n *counter) { n.disk.Store(0) }) }

// memoryDone ends a count of memory in which so many objects were met; on disk alone
// are more, of which as large a part is taken to match.
func (t *counters) memoryDone(upTo uint64, objects, more int64) {
	t.each(0, upTo, func(n *counter) {
		if !n.memoryCounted.Load() {
			n.estimate.Store(share(n.memory.Load(), objects, more))
			n.memoryCounted.Store(true)
		}
	})
}

// share of more, if it is as that of objects which matched.
func share(matched, objects, more int64) int64 {
	if objects == 0 {
		return 0
	}
	return int64(float64(more) * min(1, float64(matched)/float64(objects)))
}

// onlyOnDisk is how many objects are on disk and not in memory, where there are so
// many in memory.
func (t *Table) onlyOnDisk(objects int64) int64 {
	onDisk := -objects
	for _, dir := range t.store.Stats().Disk.Directories {
		onDisk += int64(dir.Objects)
	}
	return max(0, onDisk)
}

func (t *counters) done(over, upTo uint64) {
	t.each(over, upTo, func(n *counter) { n.counted.Store(true) })
}

// add counts a match, unless all of that order has been counted.
func (t *counters) add(order uint64, inMemory bool) {
	n, ok := t.of.Load(order)
	switch of, _ := n.(*counter); {
	case !ok || of.counted.Load():
	case inMemory:
		of.memory.Add(1)
	default:
		of.disk.Add(1)
	}
}

// counted returns what purges of an order have matched.
func (g *generations) counted(order uint64) (Count, bool) {
	n, ok := g.counters.of.Load(order)
	if !ok {
		return Count{}, false
	}
	of := n.(*counter)
	// The marks first: they are set when the counts are right.
	count := Count{Counted: of.counted.Load()}
	count.MemoryCounted = of.memoryCounted.Load() || count.Counted
	count.Memory, count.Disk = of.memory.Load(), of.disk.Load()
	if !count.Counted {
		count.Disk = max(count.Disk, of.estimate.Load())
	}
	return count, true
}

// find looks what purges say of something in memory, and counts what it finds first.
func (g *generations) find(s store.Stored) {
	if p, ok := s.Value().(*policy.Response); ok {
		g.admits(s.Meta(), p, s.Seen(), true)
	}
}

// CountMemory has the purges up to an order counted in memory, by a walk over it, and
// waits for that; others who want the same share it.
func (t *Table) CountMemory(ctx context.Context, order uint64) error {
	g := &t.purges
	for {
		if n, ok := g.counted(order); !ok || n.MemoryCounted {
			return nil
		}
		select {
		case t.counting <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		}
		n, ok := g.counted(order)
		if !ok || n.MemoryCounted {
			<-t.counting
			return nil
		}
		err := t.countMemory(ctx)
		<-t.counting
		if err != nil {
			return err
		}
	}
}

// countMemory is called by one at a time.
func (t *Table) countMemory(ctx context.Context) error {
	if rest := time.Until(t.countNext); rest > 0 {
		timer := time.NewTimer(rest)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	g := &t.purges
	began, upTo := time.Now(), g.order.Load()
	objects := int64(0)
	err := t.store.Walk(ctx, func(s store.Stored) {
		objects++
		g.find(s)
	})
	t.countNext = time.Now().Add(countRest * time.Since(began))
	if err != nil {
		return err
	}
	g.counters.memoryDone(upTo, objects, t.onlyOnDisk(objects))
	return nil
}

// Count says how much a purge matched: stored responses, each variant of its
// own, whatever else is kept for them (slices, coded bodies) left out.
type Count struct {
	// Memory: in memory when the purge was applied; of a soft one, what it made stale.
	// What several purges name counts for one of them. Exact when MemoryCounted.
	Memory int64 `json:"memory"`
	// Disk: on disk and not in memory. Exact when Counted; before, an estimate from what
	// is in memory, or what was found so far where that is more.
	Disk int64 `json:"disk"`
	// MemoryCounted, Counted: the sweep, or CountMemory, has passed memory, and the sweep
	// all.
	MemoryCounted bool `json:"memory_counted"`
	Counted       bool `json:"counted"`
}

// Count returns what the purges of an order have matched so far; false where
// the order is not known, or so long ago that its count is forgotten.
func (t *Table) PurgeCount(order uint64) (Count, bool) { return t.purges.counted(order) }

// CountPurge says what purges would match now. What is on disk alone is estimated
// from what is in memory, but for everything, which is known.
func (t *Table) CountPurge(ctx context.Context, all []Purge) (Count, error) {
	marks, err := t.marks(all)
	if err != nil {
		return Count{}, err
	}
	hashes := make(map[uint64]bool, len(marks))
	everything, soft, now := false, true, time.Now().UnixNano()
	for _, m := range marks {
		hashes[m.hash] = true
		everything, soft = everything || m.kind == Everything, soft && m.soft
	}
	var matched, objects int64
	err = t.store.Walk(ctx, func(s store.Stored) {
		meta := s.Meta()
		objects++
		named := everything || hashes[meta.URL] || hashes[meta.Host] ||
			slices.ContainsFunc(meta.Groups, func(hash uint64) bool { return hashes[hash] })
		if named && (!soft || meta.FreshUntil > now) && isResponse(meta) && t.Filter(meta) != nil {
			matched++
		}
	})
	if err != nil {
		return Count{}, err
	}
	n := Count{Memory: matched, MemoryCounted: true, Disk: t.onlyOnDisk(objects)}
	if !everything {
		n.Disk = share(matched, objects, n.Disk)
	}
	return n, nil
}
