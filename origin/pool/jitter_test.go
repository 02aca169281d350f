package pool

import (
	"slices"
	"testing"
	"time"
)

// A hundred nodes whose breakers open at the same instant send their trials at different times. Their
// probes are spread out too.
func TestTrialsAndProbesAreJittered(t *testing.T) {
	for name, at := range map[string]func() time.Duration{
		"trials": func() time.Duration {
			var b breaker
			now := time.Unix(0, 0)
			b.open(now, &Breaker{Open: time.Second, OpenMax: time.Minute})
			return b.openUntil.Sub(now)
		},
		"probes": func() time.Duration { return jitter(time.Second) },
	} {
		var all []time.Duration
		for range 100 {
			all = append(all, at())
		}
		slices.Sort(all)
		worst := 0
		for i := range all {
			n := 0
			for _, d := range all[i:] {
				if d-all[i] < 10*time.Millisecond {
					n++
				}
			}
			worst = max(worst, n)
		}
		if all[0] < 800*time.Millisecond || all[99] > 1200*time.Millisecond || worst > 25 { // 3 or 4 on average, more than 15 once in 100,000
			t.Errorf("%s: from %v to %v, %d of 100 within 10 ms", name, all[0], all[99], worst)
		}
	}
}
