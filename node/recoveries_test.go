package node

import (
	"testing"
	"time"

	"edgecdn/origin/pool"
)

func TestRefutedFailuresNeverCountAgain(t *testing.T) {
	now := time.Now()
	began, ended := now.Add(-time.Hour), now.Add(-time.Minute)
	var m recoveryMonitor
	for _, step := range []struct {
		name            string
		inRow           int
		since, failedAt time.Time
		peerFetched     bool
		wantDownSince   time.Time
	}{
		{"the outage", 9, began, ended, false, began},
		{"another node's fetch", 9, began, ended, true, time.Time{}},
		{"that evidence is gone", 9, began, ended, false, time.Time{}},
		{"one more failure", 10, began, now.Add(-time.Second), false, time.Time{}},
		{"three more failures", 12, began, now, false, now.Add(-time.Second)},
		{"a new series after a success", 3, now, now, false, now},
	} {
		endpoints := []pool.EndpointState{
			{Address: "a", Breaker: "closed", InRow: step.inRow, FailingSince: step.since, FailedAt: step.failedAt},
		}
		m.apply("web", endpoints, func(time.Time) bool { return step.peerFetched })
		if _, since := endpointFailure(&endpoints[0]); !since.Equal(step.wantDownSince) {
			t.Errorf("%s: down since %v, want %v", step.name, since, step.wantDownSince)
		}
	}
}
