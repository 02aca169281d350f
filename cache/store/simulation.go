package store

import (
	"log/slog"

	"edgecdn/internal/unit"
)

// A Simulation is a memory tier whose bodies have a size and no bytes, so that long traces
// can be replayed to measure which objects it keeps. One goroutine uses it.
type Simulation struct{ m *Memory }

// NewSimulation returns an empty tier for so many bytes of bodies.
func NewSimulation(bytes int64) *Simulation {
	m := NewMemory(MemoryConfig{Bytes: unit.Bytes(bytes)}, nil, slog.New(slog.DiscardHandler))
	m.used.Store(0) // what is fixed matters at real sizes, not at a thousandth
	return &Simulation{m}
}

// Request asks for an object, stores it where it is not there, and says whether it was.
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
	o.record.Store(&record{charge: size})
	s.m.publish(o)
}

// ScaleFilters makes the disk tier's filters as for objects that are so many times as large,
// so that a simulation with small ones fits any disk.
func (t *Tiered) ScaleFilters(factor int64) {
	t.disk.seen.Store(newSeenFilter(factor * t.disk.filterKeys()))
}
