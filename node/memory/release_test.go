package memory

import "testing"

// Collections are forced a few times after a burst, and never during one.
func TestBurstDetector(t *testing.T) {
	var b burstDetector
	total := uint64(0)
	for i, step := range []struct {
		allocated uint64
		want      bool
	}{
		{4 << 20, false}, {100 << 10, false}, // low activity: nothing to release
		{50 << 20, false}, {80 << 20, false}, // a burst
		{500 << 10, true}, {0, true}, {1 << 10, true}, {0, false}, {500 << 10, false},
		{8 << 20, false}, {0, false}, {12 << 20, false}, {0, true}, // many small allocations add up to a burst
		{30 << 20, false}, {0, true}, {30 << 20, false}, {0, true}, {0, true}, {0, true}, {0, false},
	} {
		total += 4 * step.allocated
		if got := b.shouldCollect(total, 0); got != step.want {
			t.Errorf("step %d: %v", i, got)
		}
	}
	large := burstDetector{}
	for range 2 { // a burst, then a quiet interval
		if large.shouldCollect(50<<20, 1<<30) {
			t.Error("a large heap is collected for a small burst")
		}
	}
}
