package purged

// counts.go counts the responses that purges match. A response in memory is counted once
// (store.Stored.Seen), when it is first found purged by a request, CountMemory, the sweep or an
// eviction. The sweep counts the responses that are only on disk. If several purges match, the newest
// gets the count.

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
	// countersMax limits the orders whose counts are remembered.
	countersMax = 1 << 14
	// To limit CPU use, a memory count waits countPauseFactor times as long as the previous one took.
	countPauseFactor = 3
)

// counters holds the match counts of the latest orders.
type counters struct {
	byOrder sync.Map // order -> *counter

	mu     sync.Mutex
	orders []uint64 // oldest first
}

type counter struct {
	memoryMatches, diskMatches  atomic.Int64
	diskEstimate                atomic.Int64 // replaces disk until sweepCounted is set
	memoryCounted, sweepCounted atomic.Bool
}

// create adds a counter for an order. At the limit it drops the oldest counter.
func (t *counters) create(order uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, known := t.byOrder.LoadOrStore(order, new(counter)); known {
		return
	}
	if len(t.orders) == countersMax {
		t.byOrder.Delete(t.orders[0])
		t.orders = t.orders[1:]
	}
	t.orders = append(t.orders, order)
}

// each calls do for the orders in (over, upTo].
func (t *counters) each(over, upTo uint64, do func(*counter)) {
	t.byOrder.Range(func(order, n any) bool {
		if order := order.(uint64); order > over && order <= upTo {
			do(n.(*counter))
		}
		return true
	})
}

// reset clears the disk counts that an interrupted sweep may have left.
func (t *counters) reset(over, upTo uint64) {
	t.each(over, upTo, func(n *counter) { n.diskMatches.Store(0) })
}

// finishMemoryCounts marks the memory counts up to an order as complete. It estimates each disk count
// from the number of objects in memory (objects) and the number only on disk (more).
func (t *counters) finishMemoryCounts(upTo uint64, objects, more int64) {
	t.each(0, upTo, func(n *counter) {
		if !n.memoryCounted.Load() {
			n.diskEstimate.Store(extrapolate(n.memoryMatches.Load(), objects, more))
			n.memoryCounted.Store(true)
		}
	})
}

// extrapolate returns more * matched / objects.
func extrapolate(matched, objects, more int64) int64 {
	if objects == 0 {
		return 0
	}
	return int64(float64(more) * min(1, float64(matched)/float64(objects)))
}

// estimateDiskOnlyObjects estimates the number of objects only on disk, given the number in memory.
func (t *Table) estimateDiskOnlyObjects(objects int64) int64 {
	onDisk := -objects
	for _, dir := range t.store.Stats().Disk.Directories {
		onDisk += int64(dir.Objects)
	}
	return max(0, onDisk)
}

func (t *counters) finishCounts(over, upTo uint64) {
	t.each(over, upTo, func(n *counter) { n.sweepCounted.Store(true) })
}

// add counts a match, unless the order's count is final.
func (t *counters) add(order uint64, inMemory bool) {
	n, ok := t.byOrder.Load(order)
	switch c, _ := n.(*counter); {
	case !ok || c.sweepCounted.Load():
	case inMemory:
		c.memoryMatches.Add(1)
	default:
		c.diskMatches.Add(1)
	}
}

// purgeCount returns the match count of an order, if it is still tracked.
func (g *generations) purgeCount(order uint64) (Count, bool) {
	n, ok := g.matchCounters.byOrder.Load(order)
	if !ok {
		return Count{}, false
	}
	c := n.(*counter)
	// Load the flags first: they are set after the counts are final.
	count := Count{Counted: c.sweepCounted.Load()}
	count.MemoryCounted = c.memoryCounted.Load() || count.Counted
	count.Memory, count.Disk = c.memoryMatches.Load(), c.diskMatches.Load()
	if !count.Counted {
		count.Disk = max(count.Disk, c.diskEstimate.Load())
	}
	return count, true
}

// checkStored checks an object in memory against the table, and counts a new match.
func (g *generations) checkStored(s store.Stored) {
	if p, ok := s.Value().(*policy.Response); ok {
		g.admits(s.Meta(), p, s.Seen(), true)
	}
}

// CountMemory walks memory to count the matches of purges up to order. Concurrent callers share a walk.
func (t *Table) CountMemory(ctx context.Context, order uint64) error {
	g := &t.purges
	for {
		if n, ok := g.purgeCount(order); !ok || n.MemoryCounted {
			return nil
		}
		select {
		case t.countLock <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		}
		n, ok := g.purgeCount(order)
		if !ok || n.MemoryCounted {
			<-t.countLock
			return nil
		}
		err := t.countMemory(ctx)
		<-t.countLock
		if err != nil {
			return err
		}
	}
}

// countMemory walks memory once. The caller holds t.countLock.
func (t *Table) countMemory(ctx context.Context) error {
	if rest := time.Until(t.nextCountAt); rest > 0 {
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
		g.checkStored(s)
	})
	t.nextCountAt = time.Now().Add(countPauseFactor * time.Since(began))
	if err != nil {
		return err
	}
	g.matchCounters.finishMemoryCounts(upTo, objects, t.estimateDiskOnlyObjects(objects))
	return nil
}

// Count is the number of stored responses that a purge matched. Each variant counts; slices and compressed
// copies do not.
type Count struct {
	// Matching responses in memory; for a soft purge, only those that it made stale. Each response counts for one purge
	// only. Exact once memory_counted is true.
	Memory int64 `json:"memory" jsonschema:"minimum=0"`
	// Matching responses that are only on disk. Until counted is true, the larger of an estimate and the number found
	// so far.
	Disk int64 `json:"disk" jsonschema:"minimum=0"`
	// The sweep of the memory tier is complete.
	MemoryCounted bool `json:"memory_counted"`
	Counted       bool `json:"counted"` // The sweep is complete, and all counts are exact.
}

// PurgeCount returns an order's matches so far. It reports false if the order is unknown or too old.
func (t *Table) PurgeCount(order uint64) (Count, bool) { return t.purges.purgeCount(order) }

// CountPurge counts the responses that the purges would match now. The disk count is extrapolated from
// memory, except for Everything.
func (t *Table) CountPurge(ctx context.Context, all []Purge) (Count, error) {
	hashed, err := t.hashNames(all)
	if err != nil {
		return Count{}, err
	}
	hashes := make(map[uint64]bool, len(hashed))
	everything, soft, now := false, true, time.Now().UnixNano()
	for _, m := range hashed {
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
	n := Count{Memory: matched, MemoryCounted: true, Disk: t.estimateDiskOnlyObjects(objects)}
	if !everything {
		n.Disk = extrapolate(matched, objects, n.Disk)
	}
	return n, nil
}
