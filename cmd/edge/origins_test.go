package main

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"edgecdn/admin"
)

func TestOriginsAreShown(t *testing.T) {
	now := time.Now()
	until := now.Add(1500 * time.Millisecond)
	var out bytes.Buffer
	printOrigins(&out, []admin.Origin{
		{Name: "shop", Policy: "ewma", Active: 3, Waiting: 1, Concurrency: 10, Retries: 2, DNSError: "no answer", Endpoints: []admin.Endpoint{
			{Address: "10.0.0.1:80", Health: "up", Breaker: "open", OpenUntil: &until, Share: 1, LatencyMS: 1.5},
			{Address: "10.0.0.2:80", Health: "down", ProbeError: "refused", Breaker: "closed", Share: 0.25},
		}},
		{Name: "other", Policy: "maglev"},
	}, now)
	for _, want := range []string{
		"shop: ewma, 3 of 10 in flight, 1 queued, 2 retries, 0 hedges", "DNS: no answer", "open (half-open in 1.5s)",
		"down (refused)", "25%", "1.5ms", "other: maglev",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in\n%s", want, &out)
		}
	}
}

func TestDeadEndpointShowsItsErrorAndNoLatency(t *testing.T) {
	var out bytes.Buffer
	printEndpoints(&out, []admin.Endpoint{
		{Address: "a:80", Health: "unprobed", Breaker: "half-open", LatencyMS: 1000, Error: "connect: connection refused"},
		{Address: "standby.example:80", Health: "unprobed", Breaker: "closed", LatencyMS: 2},
	}, "requests", time.Now())
	const want = `  endpoint            priority  weight  share  health    breaker    active  requests  failures  latency
  a:80                0         0       0%     unprobed  half-open  0       0         0         -
    down: connect: connection refused
  standby.example:80  0         0       0%     unprobed  closed     0       0         0         2.0ms
`
	if out.String() != want {
		t.Errorf("got:\n%swant:\n%s", &out, want)
	}
}
