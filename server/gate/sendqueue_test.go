package gate

import (
	"testing"
	"time"
)

func TestReadRate(t *testing.T) {
	var r readRate
	now, total := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), uint64(0)
	for _, step := range []struct {
		what         string
		samples      int
		interval     time.Duration
		bytes        uint64  // per sample
		least, limit float64 // in MB/s
	}{
		{"earlier responses have no known rate", 1, 0, 50_000_000, 0, 0.001},
		{"a burst is not extrapolated", 20, 0, 15_000, 0, 3.001},
		{"a fast reader", 500, time.Millisecond, 100_000, 99, 100},
		{"a short pause", 1, 20 * time.Millisecond, 0, 80, 90},
		{"the same rate from few samples", 10, 100 * time.Millisecond, 10_000_000, 99, 100},
		{"the reader has slowed down", 100, 10 * time.Millisecond, 10_000, 1, 1.1},
		{"an idle connection", 1, time.Minute, 0, 0, 0.01},
	} {
		var got float64
		for range step.samples {
			now, total = now.Add(step.interval), total+step.bytes
			got = r.update(now, total) / 1e6
		}
		if got < step.least || got > step.limit {
			t.Errorf("%s: %.3f MB/s, want %v to %v", step.what, got, step.least, step.limit)
		}
	}
}
