package node

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"edgecdn/admin"
	"edgecdn/origin"
	"edgecdn/origin/pool"
)

func TestOriginState(t *testing.T) {
	now := time.Now()
	until := now.Add(1500 * time.Millisecond)
	stats := new(origin.Stats)
	stats.Retries[origin.RetryStatus].Add(2)
	state := pool.State{
		Policy: "ewma", Active: 3, Waiting: 1, Concurrency: 10, Resolved: now, ResolutionError: "no answer",
		Endpoints: []pool.EndpointState{
			{Address: "10.0.0.1:80", Weight: 2, Up: true, Probed: true, Breaker: "open", OpenUntil: until, Share: 1, Requests: 9, Failures: 5, ResponseTime: 1500 * time.Microsecond},
			{Address: "10.0.0.2:80", Weight: 1, Priority: 1, Probed: true, ProbeError: "refused", Breaker: "closed", Share: 0.25, Discovered: true},
			{Address: "10.0.0.3:80", Weight: 1, Up: true, Breaker: "closed", Share: 1},
		},
	}
	got := originState("shop", state, state, stats)
	want := admin.Origin{
		Name: "shop", Policy: "ewma", Active: 3, Waiting: 1, Concurrency: 10, Resolved: &now, DNSError: "no answer", Retries: 2,
		Endpoints: []admin.Endpoint{
			{Address: "10.0.0.1:80", Weight: 2, Health: "up", Breaker: "open", OpenUntil: &until, Share: 1, Requests: 9, Failures: 5, LatencyMS: 1.5,
				Error: "circuit breaker is open"},
			{Address: "10.0.0.2:80", Weight: 1, Priority: 1, Health: "down", ProbeError: "refused", Breaker: "closed", Share: 0.25, Discovered: true,
				Error: "health check fails: refused"},
			{Address: "10.0.0.3:80", Weight: 1, Health: "unprobed", Breaker: "closed", Share: 1},
		},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}
