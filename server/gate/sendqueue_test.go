package gate

import (
	"testing"
	"time"
)

func TestFastReader(t *testing.T) {
	const period = 10 * time.Millisecond
	var r fastReader
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, step := range []struct {
		what  string
		ms    time.Duration
		total uint64
		want  bool
	}{
		{"the first sample has no rate", 0, 5000, false},
		{"a burst is not extrapolated", 1, 400_000, false},
		{"a moderate rate", 10, 400_000, false},
		{"fast for a whole period", 20, 1_000_000, true},
		{"within the next period", 25, 1_000_000, true},
		{"as much in two periods", 40, 1_600_000, false},
		{"fast again", 50, 9_000_000, true},
		{"the reader has stopped", 60, 9_000_000, false},
	} {
		if got := r.update(start.Add(step.ms*time.Millisecond), step.total, period); got != step.want {
			t.Errorf("%s: got %v, want %v", step.what, got, step.want)
		}
	}
}
