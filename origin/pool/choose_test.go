package pool

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// Endpoint a answers at once, and b after 300 ms.
func TestQuickErrorsAttractNoTraffic(t *testing.T) {
	for _, policy := range []string{PolicyEWMA, PolicyLeastConnections} {
		for _, tt := range []struct {
			a, b      int // their statuses
			low, high int // requests at a, of 2,000
		}{
			{a: 500, b: 200, low: 5, high: 20}, // bypassed, and tried once per window
			{a: 404, b: 200, low: 800, high: 1200},
			{a: 500, b: 404, low: 800, high: 1200},
			{a: 200, b: 200, low: 1600, high: 2000},
			{a: 404, b: 404, low: 1600, high: 2000}, // the requests are the cause
		} {
			synctest.Test(t, func(t *testing.T) {
				cfg := staticConfig(2)
				cfg.Policy = policy
				p := newTestPool(t, cfg)
				send := func(hint Hint) {
					l := pick(t, p, hint)
					outcome := Outcome{Latency: time.Millisecond, Status: tt.a}
					if l.Address() == "b:1" {
						outcome = Outcome{Latency: 300 * time.Millisecond, Status: tt.b}
					}
					time.AfterFunc(outcome.Latency, func() {
						l.Observe(outcome)
						l.Done()
					})
					time.Sleep(50 * time.Millisecond)
				}
				for range longClientErrorStreak {
					send(only(p, "a:1"))
					send(only(p, "b:1"))
				}
				for range 2000 {
					send(Hint{})
				}
				got := int(state(t, p, "a:1").Requests) - longClientErrorStreak
				wantBetween(t, fmt.Sprintf("%s, %d beside %d: requests", policy, tt.a, tt.b), got, tt.low, tt.high)
				want(t, "breakers opened", p.stats.BreakerOpened.Load(), 0)
			})
		}
	}
}
