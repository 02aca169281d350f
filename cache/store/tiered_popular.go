package store

// tiered_popular.go keeps the disk copies of objects that memory serves. Reclaim keeps a record that has had two
// hits, but memory reports only an object's first, second, fourth, eighth ... hit. Those gaps soon outgrow a record's
// life, so the most popular objects would lose their copies, and a restart would lose them altogether.

const (
	// hitReportsPerRound is how often a volume gets the hits from memory while its whole log is reclaimed once.
	hitReportsPerRound = 4
	// popularBudgetDivisor limits the reported objects to 1/8 of a volume, because each round rewrites them.
	popularBudgetDivisor = 8
	// promptHits is the number of an object's first hits that Memory.onRepeatHit reports without a gap.
	promptHits = 2
)

// memoryHits reports the hits in memory to one volume. Only its maintenance goroutine uses it.
type memoryHits struct {
	memory         *Memory // nil if the disk has no memory tier
	since          int64   // the request clock at the previous report
	reclaimedBytes int64   // since the previous report
}

// countMemoryHits is called before a segment is reclaimed. If a report is due, it counts a hit for each object that
// memory has served since the previous one. It holds no lock between objects.
func (v *volume) countMemoryHits() {
	h := &v.memoryHits
	h.reclaimedBytes += v.segmentCapacity.Load()
	if h.memory == nil || h.reclaimedBytes < v.budget.Load()/hitReportsPerRound {
		return
	}
	since := h.since
	h.since = h.memory.requestClock.Add(1) // the clock moves in steps, and later hits must differ from earlier ones
	h.reclaimedBytes = 0
	left := v.budget.Load() / popularBudgetDivisor
	h.memory.index.each(func(o *object) {
		if left <= 0 || !o.onDisk.Load() || o.hits.Load() <= promptHits || o.lastAccess.Load() < since {
			return
		}
		word := v.index.touch(fingerprintOf(o.hash))
		if word != 0 {
			r := o.record.Load()
			left -= max(r.meta.Length+r.chargedBytes, v.tuning.bytesPerEntry) // the index has a budget too
		}
	})
}
