package wiretest

// pause.go retries timing tests that fail because the machine paused.

import (
	"testing"
	"time"
)

const (
	// pollInterval is the tick of the goroutine that detects pauses.
	pollInterval = 2 * time.Millisecond
	// A pause of at least timeout/pauseThresholdDivisor excuses a failure.
	pauseThresholdDivisor = 8
	// maxAttempts limits the attempts, each with twice the timeout of the last.
	maxAttempts = 6
)

// RetryIfPaused runs attempt, a timing test that configures the given timeout. If it fails while the
// machine paused for a significant part of the timeout, the failure proves nothing, so it runs again
// with twice the timeout. Any other failure, or that of the last attempt, fails the test.
func RetryIfPaused(t testing.TB, timeout time.Duration, attempt func(timeout time.Duration) error) {
	t.Helper()
	for try := 1; ; try++ {
		stop := measurePauses()
		err := attempt(timeout)
		paused := stop()
		switch {
		case err == nil:
			return
		case paused < timeout/pauseThresholdDivisor || try == maxAttempts:
			t.Fatalf("with a bound of %v, while nothing stood still for longer than %v: %v", timeout, paused, err)
		}
		t.Logf("with a bound of %v: %v, but the machine stood still for %v: again", timeout, err, paused)
		timeout *= 2
	}
}

// measurePauses starts a goroutine that ticks every pollInterval. stop ends it and returns the longest
// gap between ticks.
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
