package memory

// release.go returns memory to the operating system after a traffic burst. A burst leaves garbage
// and grown goroutine stacks behind, so ten thousand idle connections use 50% more memory than they
// need until the next collection. After a quiet minute the node therefore forces a collection and
// releases the free memory. It does not do so sooner, because the next burst would fault every page in
// again, which makes a new TLS connection or a miss a third more expensive. A busy node collects often
// enough anyway.

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	releaseInterval = time.Minute
	// idleAllocationMax is the most that a quiet node allocates per releaseInterval.
	idleAllocationMax = 32 << 20
	// burstAllocationMin is the minimum allocation that counts as a burst. A burst must also exceed a
	// quarter of the live heap.
	burstAllocationMin = 64 << 20
	// collectionsAfterBurst is the number of collections after a burst. Each one only halves a mostly
	// empty stack.
	collectionsAfterBurst = 3
)

// burstDetector detects the end of a burst of allocations.
type burstDetector struct {
	allocatedAtLastCheck, allocatedAtLastGC uint64 // total bytes allocated at those times
	collectionsLeft                         int    // collections still to run
}

// shouldCollect reports whether to force a collection now, given the total bytes allocated and the live
// heap size.
func (b *burstDetector) shouldCollect(allocated, live uint64) bool {
	quiet := allocated-b.allocatedAtLastCheck <= idleAllocationMax
	b.allocatedAtLastCheck = allocated
	if allocated-b.allocatedAtLastGC > max(burstAllocationMin, live/4) {
		b.collectionsLeft = collectionsAfterBurst
	}
	if !quiet || b.collectionsLeft == 0 {
		return false
	}
	b.collectionsLeft--
	b.allocatedAtLastGC = allocated
	return true
}

// ReleaseAfterBursts returns memory to the operating system after bursts, until ctx ends.
func ReleaseAfterBursts(ctx context.Context) error {
	tick := time.NewTicker(releaseInterval)
	defer tick.Stop()
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	var b burstDetector
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if metrics.Read(sample); b.shouldCollect(sample[0].Value.Uint64(), sample[1].Value.Uint64()) {
			debug.FreeOSMemory()
		}
	}
}
