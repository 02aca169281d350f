package pool

import (
	"testing"
	"time"
)

func TestOutageBeginsWithItsFirstFailure(t *testing.T) {
	start := time.Now()
	var s failureStreak
	for _, step := range []struct{ at, want time.Duration }{
		{0, 0}, {time.Second, 0}, {9 * time.Minute, 0}, {18 * time.Minute, 0}, {time.Hour, time.Hour},
	} {
		s.recordFailure(start.Add(step.at), time.Second, 1)
		if got := s.began.Sub(start); got != step.want {
			t.Errorf("after a failure at %v: the outage began at %v, want %v", step.at, got, step.want)
		}
	}
	s.recordSuccess(start.Add(time.Hour), 1)
	if !s.began.IsZero() {
		t.Errorf("after a success: the outage began at %v, want none", s.began)
	}
}
