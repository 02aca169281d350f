package h2

import (
	"testing"
	"time"
)

func TestPingGrantsAreCapped(t *testing.T) {
	var b floodBudgets
	for range 100 * floodBurst {
		b.grant(floodPing, pingsPerFlush)
	}
	allowed := 0
	for now := time.Now(); b.spend(floodPing, now); {
		allowed++
	}
	if allowed != 2*floodBurst {
		t.Errorf("%d PING frames at once, want %d", allowed, 2*floodBurst)
	}
}
