package pool

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

var (
	outcome200 = Outcome{Latency: time.Millisecond, Status: 200}
	outcome500 = Outcome{Latency: time.Millisecond, Status: 500}
)

// steadyRequests sends count requests with different hashes, ten a second, and returns how many each endpoint got.
func steadyRequests(t *testing.T, p *Pool, count int, hint Hint, outcomes map[string]Outcome) map[string]int {
	got := map[string]int{}
	for range count {
		time.Sleep(100 * time.Millisecond)
		hint.Hash += 0x9e3779b97f4a7c15
		l := pick(t, p, hint)
		got[l.Address()]++
		l.Observe(outcomes[l.Address()])
		l.Done()
	}
	return got
}

func roundRobinConfig() Config {
	cfg := staticConfig(2)
	cfg.Policy = PolicyRoundRobin
	return cfg
}

func TestEndpointThatAnswers500IsBypassedUntilItRecovers(t *testing.T) {
	for _, policy := range []string{PolicyEWMA, PolicyRoundRobin, PolicyLeastConnections, PolicyMaglev} {
		synctest.Test(t, func(t *testing.T) {
			cfg := staticConfig(2)
			cfg.Policy = policy
			p := newTestPool(t, cfg)
			got := steadyRequests(t, p, 600, Hint{}, map[string]Outcome{"a:1": outcome500, "b:1": outcome200})
			wantBetween(t, policy+": requests at the broken endpoint", got["a:1"], 5, 11)
			want(t, policy+": breakers opened", p.stats.BreakerOpened.Load(), 0)
			slower := Outcome{Latency: 5 * time.Millisecond, Status: 200}
			got = steadyRequests(t, p, 600, Hint{}, map[string]Outcome{"a:1": outcome200, "b:1": slower})
			wantBetween(t, policy+": requests after its recovery", got["a:1"], 150, 600)
		})
	}
}

func TestEndpointThatAnswers500KeepsItsShare(t *testing.T) {
	withoutBreaker := roundRobinConfig()
	withoutBreaker.Breaker.Off = true
	for name, tt := range map[string]struct {
		cfg  Config
		hint Hint
		b    Outcome
		low  int // requests at a, of 200
	}{
		"beside a standby":       {cfg: standbyConfig(), b: outcome200, low: 200},
		"beside a slow endpoint": {cfg: roundRobinConfig(), b: Outcome{Latency: 2 * time.Second, Status: 200}, low: 100},
		"if both answer 500":     {cfg: roundRobinConfig(), b: outcome500, low: 100},
		"with a cookie":          {cfg: roundRobinConfig(), hint: Hint{Prefer: "a:1"}, b: outcome200, low: 200},
		"with a hashed session":  {cfg: roundRobinConfig(), hint: Hint{Sticky: true}, b: outcome200, low: 80},
		"without a breaker":      {cfg: withoutBreaker, b: outcome200, low: 100},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newTestPool(t, tt.cfg)
			got := steadyRequests(t, p, 200, tt.hint, map[string]Outcome{"a:1": outcome500, "b:1": tt.b})
			wantBetween(t, name+": requests", got["a:1"], tt.low, 200)
		})
	}
}

func TestEndpointsShareTheLoadAfterACommon500(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t, roundRobinConfig())
		steadyRequests(t, p, 100, Hint{}, map[string]Outcome{"a:1": outcome500, "b:1": outcome500})
		got := steadyRequests(t, p, 20, Hint{}, map[string]Outcome{"a:1": outcome200, "b:1": outcome200})
		wantBetween(t, "requests at a", got["a:1"], 9, 11)
	})
}

func TestReplacementNeedsRoom(t *testing.T) {
	slow := Outcome{Latency: 2 * time.Second, Status: 200}
	for i, tt := range []struct {
		ejected bool      // the primary
		standby []Outcome // its latest results
		waited  time.Duration
		want    bool
	}{
		{ejected: true, want: true},
		{ejected: true, standby: []Outcome{outcome200}, want: true},
		{standby: []Outcome{outcome200}},
		{ejected: true, standby: []Outcome{outcome200, outcome500}},
		{ejected: true, standby: []Outcome{outcome200, outcome503}},
		{ejected: true, standby: []Outcome{outcomeFailure, outcome200, outcome200}},
		{ejected: true, standby: []Outcome{slow}, waited: 5 * time.Second},
		{ejected: true, standby: []Outcome{slow}, waited: 10 * time.Second, want: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newTestPool(t, standbyConfig())
			l := pick(t, p, Hint{})
			defer l.Done()
			if tt.ejected {
				eject(t, p, "a:1", outcomeFailure)
			}
			for _, outcome := range tt.standby {
				sendRequest(t, p, only(p, "b:1"), outcome)
			}
			want(t, fmt.Sprint("case ", i), l.HasReplacement(Hint{Avoid: []string{"a:1"}}, tt.waited), tt.want)
			tried := Hint{Avoid: []string{"a:1", "b:1"}}
			want(t, fmt.Sprint("case ", i, ", after both were tried"), l.HasReplacement(tried, tt.waited), false)
		})
	}
}

func TestImpatientClientGivesASlowEndpointNoRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t, staticConfig(1))
		sendRequest(t, p, Hint{}, Outcome{Latency: 5 * time.Second, Status: 200})
		abandon(t, p, Hint{}, 100*time.Millisecond)
		want(t, "has room", p.endpoints[0].hasRoom(time.Now(), &p.cfg.Breaker, queueingLatency), false)
	})
}
