package store

import (
	"log/slog"

	"edgecdn/internal/unit"
)

// A Simulation is a memory tier whose bodies have a size but no bytes. It replays long traces to
// measure which objects the tier keeps. It is not safe for concurrent use.
type Simulation struct{ m *Memory }

// NewSimulation returns an empty tier with the given budget for bodies.
func NewSimulation(bytes int64) *Simulation {
	m := NewMemory(MemoryConfig{Bytes: unit.Bytes(bytes)}, nil, slog.New(slog.DiscardHandler))
	m.usedBytes.Store(0) // the fixed overhead would distort a tier at a thousandth of its real size
	return &Simulation{m}
}

// Request looks up an object, stores it on a miss, and reports whether it was a hit.
func (s *Simulation) Request(key Key, size int64) (hit bool) {
	found, hit := s.m.Lookup(key)
	if hit {
		found.Close()
	} else if size <= BodyMax {
		s.store(key, size)
	}
	s.m.countSamples()
	return hit
}

func (s *Simulation) store(key Key, size int64) {
	s.m.recordFill(key.Hash)
	if !s.m.reserve(size) {
		return
	}
	s.m.slabs.acquire()
	o := allocObject(s.m, key)
	o.refs.Store(1)
	o.record.Store(&record{chargedBytes: size})
	s.m.publish(o)
}

// Age does for a test what other traffic does to a busy node. The disk admits only second requests from now on, its
// filters forget all keys, and memory evicts everything. Objects on disk stay. It needs a disk tier.
func (t *Tiered) Age() {
	t.disk.aged.Store(true)
	t.disk.admissionFilter.Store(newSeenFilter(t.disk.filterKeys()))
	t.memory.clear()
}
