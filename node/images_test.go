package node

import (
	"testing"
	"time"

	"edgecdn/cache"
	"edgecdn/node/metrics"
)

func TestImageTroubleIsShownAfterTenMinutes(t *testing.T) {
	var monitor limitMonitor
	var stats cache.ImageStats
	start := time.Now()
	for minute := range 40 {
		if minute == 0 || (minute >= 10 && minute <= 30 && minute%2 == 0) { // a burst, and later a lasting lack
			stats.LowMemory.Add(1)
		}
		stats.Unfit.Add(1)
		now := start.Add(time.Duration(minute) * time.Minute)
		problems := monitor.problems(func(emit metrics.Emitter) { emit.Images(&stats, 0) }, now)
		if want := minute >= 20 && minute <= 33; (len(problems) > 0) != want {
			t.Errorf("minute %d: got %v, want a problem: %t", minute, problems, want)
		}
	}
}
