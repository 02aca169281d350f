package gate

import (
	"testing"
	"time"
)

func TestRecentRate(t *testing.T) {
	const period = 10 * time.Millisecond
	var r recentRate
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, step := range []struct {
		what        string
		ms          time.Duration
		total, want uint64
	}{
		{"the first sample has no rate", 0, 5000, 0},
		{"a burst is not extrapolated", 1, 105_000, 0},
		{"a whole period", 10, 105_000, 100_000},
		{"within the next period", 15, 400_000, 100_000},
		{"two periods", 30, 505_000, 200_000},
		{"a very fast reader may be about to slow down", 40, 9_000_000, recentMax},
		{"the reader has slowed down", 1040, 9_100_000, 1000},
		{"the reader has stopped", 1050, 9_100_000, 0},
	} {
		if got := r.perPeriod(start.Add(step.ms*time.Millisecond), step.total, period); got != step.want {
			t.Errorf("%s: got %d, want %d", step.what, got, step.want)
		}
	}
}
