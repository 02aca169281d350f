package wiretest

// unhurried.go judges only what was done while nothing stood still.

import (
	"testing"
	"time"
)

const (
	// look is how often a goroutine that watches wants to run.
	pollInterval = 2 * time.Millisecond
	// part of a bound for which it may not have, for a failure to count.
	pauseDivisor = 8
	// tries is how often a bound is doubled.
	maxAttempts = 6
)

// Unhurried has attempt show that something comes in time, where the bound is a
// timeout that it configures. Should the machine stand still for a good part of the
// bound, a failure tells nothing: then it is tried again with twice the bound.
func RetryIfPaused(t testing.TB, timeout time.Duration, attempt func(timeout time.Duration) error) {
	t.Helper()
	for try := 1; ; try++ {
		stop := measurePauses()
		err := attempt(timeout)
		paused := stop()
		switch {
		case err == nil:
			return
		case paused < timeout/pauseDivisor || try == maxAttempts:
			t.Fatalf("with a bound of %v, while nothing stood still for longer than %v: %v", timeout, paused, err)
		}
		t.Logf("with a bound of %v: %v, but the machine stood still for %v: again", timeout, err, paused)
		timeout *= 2
	}
}

// watch returns what ends it and says how long it could not run at the longest.
func measurePauses() (stop func() time.Duration) {
	end, longest := make(chan struct{}), make(chan time.Duration)
	go func() {
		tick := time.NewTicker(pollInterval)
		defer tick.Stop()
		var maxGap time.Duration
		for last := time.Now(); ; {
			select {
			case <-tick.C:
			case <-end:
				longest <- max(maxGap, time.Since(last))
				return
			}
			now := time.Now()
			maxGap, last = max(maxGap, now.Sub(last)), now
		}
	}()
	return func() time.Duration {
		close(end)
		return <-longest
	}
}
