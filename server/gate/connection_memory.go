package gate

// connection_memory.go admits only as many connections as the memory can hold, and closes some as the last resort.

import (
	"maps"
	"slices"
)

const (
	// The prices of idle connections.
	plainConnectionBytes, tlsConnectionBytes, quicConnectionBytes = 8 << 10, 16 << 10, 64 << 10
	// assumedConnectionBytes is the memory use of a connection that has named no site yet.
	assumedConnectionBytes = 64 << 10
	// connectionHeadroomBytes admits connections for a little longer than requests, so that their
	// clients get small hits or a 503 instead of a reset.
	connectionHeadroomBytes = 16 << 20
	// Shed closes about 1/shedDivisor of the connections.
	shedDivisor = 8
)

// SetFreeMemory converts the free memory to a number of connections, so that a burst between two calls cannot exceed it.
func (r *Connections) SetFreeMemory(free int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fitInMemory = max(r.openCount.Load()+(free+connectionHeadroomBytes)/assumedConnectionBytes, minAdmittedCount)
	r.updateCrowded()
}

// Shed is the last resort, for memory that was not promised, such as the backlogs of long-lived exchanges. It closes some
// connections of the group that has been promised the most.
func (r *Connections) Shed() {
	r.mu.Lock()
	defer r.mu.Unlock()
	byGroup := map[string][]Conn{}
	for c := range r.conns {
		var group string
		if a := c.Admission(); a != nil {
			group = a.Memory.Group()
		}
		byGroup[group] = append(byGroup[group], c)
	}
	left := (len(r.conns) - minAdmittedCount + shedDivisor - 1) / shedDivisor
	if left <= 0 {
		return
	}
	memory := &r.gate.Memory
	largest := slices.MaxFunc(slices.Collect(maps.Keys(byGroup)), func(a, b string) int { return memory.Promised(a) - memory.Promised(b) })
	for _, c := range byGroup[largest][:min(left, len(byGroup[largest]))] {
		c.Abort()
		r.gate.stats.ConnectionsShed.Add(1)
	}
}
