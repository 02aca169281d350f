package purged

// sweep.go takes out behind everybody's back what is purged, and then what purged
// it. A pass that began after a purge and has walked over memory and disk has
// found all of it; when no fetch is under way any more that began before, the purge
// is swept: table and log may forget it.

import (
	"context"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/cache/store"
)

const (
	// A pass begins so long after the end of the last one, or as long as that walked over
	// memory and many times as long as over the disk, however many purges come: hits do not
	// depend on it. When the table gets full it begins at once.
	sweepPause       = time.Second
	sweepPauseMax    = 10 * time.Minute
	sweepPauseByDisk = 40
	// crowded is the share of the table from which the sweep hurries.
	crowded = 0.5
)

// Run sweeps until ctx ends.
func (t *Table) Run(ctx context.Context) error {
	tick := time.NewTicker(sweepPause)
	defer tick.Stop()
	var next time.Time
	var failed error
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.purges.sweep:
		case <-tick.C:
		}
		t.retire()
		if !t.NeedsSweep() || time.Now().Before(next) && !t.purges.crowded() {
			continue
		}
		pause, err := t.Sweep(ctx, t.purges.crowded)
		if err != nil && ctx.Err() == nil {
			t.stats.SweepsFailed.Add(1)
			if failed == nil {
				t.log.Warn("cache: sweep not ended, will be tried again", "err", err)
			}
		}
		failed = err
		next = time.Now().Add(pause)
	}
}

// NeedsSweep reports whether there are purges or invalidations that no sweep has passed.
func (t *Table) NeedsSweep() bool { return t.purges.pending() }

// Sweep walks over all that is stored, with rests unless there is need to hurry. The next
// one is to begin after a pause.
func (t *Table) Sweep(ctx context.Context, hurry func() bool) (pause time.Duration, err error) {
	g := &t.purges
	began := time.Now()
	var memory time.Duration
	order := g.order.Load()
	g.counters.reset(g.passed.Load(), order)
	objects := int64(0)
	inMemory := func(s store.Stored) *store.Meta {
		objects++
		g.find(s)
		kept := t.Filter(s.Meta())
		if kept == nil {
			t.stats.Swept.Add(1)
		}
		return kept
	}
	onDisk := func(meta *store.Meta) *store.Meta {
		kept, m := t.purgedBy(meta)
		if kept == nil {
			t.stats.Swept.Add(1)
		}
		if newest := max(m.hard, m.soft); kept != meta && isResponse(meta) {
			g.counters.add(newest, false)
		}
		return kept
	}
	passed := g.passed.Load()
	memoryDone := func() {
		g.counters.memoryDone(order, objects, t.onlyOnDisk(objects))
		memory = time.Since(began)
	}
	err = t.store.Sweep(ctx, store.Sweep{Memory: inMemory, Disk: onDisk, Order: order, Hurry: hurry, MemoryDone: memoryDone})
	pause = pauseAfter(memory, time.Since(began)-memory)
	if err != nil {
		return pause, err
	}
	t.stats.Sweeps.Add(1)
	g.counters.done(passed, order)
	g.passed.Store(order)
	t.retire()
	return pause, nil
}

// pauseAfter is how long the sweep rests after a pass over memory and disk.
func pauseAfter(memory, disk time.Duration) time.Duration {
	return min(max(sweepPause, memory+sweepPauseByDisk*disk), sweepPauseMax)
}

// retire lets go of what is swept.
func (t *Table) retire() {
	g := &t.purges
	if passed := g.passed.Load(); passed > g.swept.Load() {
		g.dropSwept(t.settled(passed))
	}
}

// Filter returns what becomes of something stored that has this meta: the same, nil
// where it is purged, or what a soft purge makes of it.
func (t *Table) Filter(meta *store.Meta) *store.Meta {
	kept, _ := t.purgedBy(meta)
	return kept
}

func (t *Table) purgedBy(meta *store.Meta) (*store.Meta, match) {
	if meta.Order >= t.purges.order.Load() {
		return meta, match{}
	}
	m := t.purges.match(meta, meta.Order)
	switch {
	case m.hard != 0:
		return nil, m
	case m.soft == 0 || meta.FreshUntil <= m.since || !isResponse(meta):
		return meta, m
	}
	p, err := policy.Decode(meta.Header)
	if err != nil {
		return nil, m
	}
	p = p.ExpiredAt(m.since)
	stale := *meta
	stale.Header, stale.FreshUntil, stale.KeepUntil = p.Encode(), p.FreshUntil(), p.KeepUntil()
	return &stale, m
}

// isResponse says whether a stored header is that of a response, not of what is kept for
// one: a vary marker, a slice, a coded body.
func isResponse(meta *store.Meta) bool {
	p, err := policy.Decode(meta.Header)
	return err == nil && p.IsResponse()
}
