package node

// After a burst the heap is full of what the burst left behind, and stacks are as deep
// as its requests were: ten thousand connections that only wait would cost half as
// much again as they need, for as long as nothing makes the collector run. So when it
// has been quiet for a minute the collector is asked to run, and what is free goes back to
// the system. Not before: the next burst would take it all again, page by page, which makes
// a new TLS connection or a miss a third dearer. A busy node collects by itself.

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	releaseInterval = time.Minute
	// quietBytes is what a node may allocate in that time and still be quiet.
	quietBytes = 32 << 20
	// burstBytes of allocations make it worth it, or a fourth of what is alive.
	burstBytes = 64 << 20
	// releaseRounds: a collection halves stacks that are mostly empty.
	releaseRounds = 3
)

// burst tells when one is over.
type burstDetector struct {
	atLastCheck, atLastCollection uint64 // bytes allocated since the start: last time, and when it was last over
	rounds                        int    // collections to be made
}

// over takes the bytes allocated since the start and those alive, and says whether to
// collect.
func (b *burstDetector) shouldCollect(allocated, live uint64) bool {
	quiet := allocated-b.atLastCheck <= quietBytes
	b.atLastCheck = allocated
	if allocated-b.atLastCollection > max(burstBytes, live/4) {
		b.rounds = releaseRounds
	}
	if !quiet || b.rounds == 0 {
		return false
	}
	b.rounds--
	b.atLastCollection = allocated
	return true
}

// releaseMemory gives memory back after bursts until ctx ends.
func releaseMemory(ctx context.Context) error {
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
