package pool

import (
	"testing"
	"testing/synctest"
	"time"
)

// clientCases say whether the requests of some clients, in turn, may contradict an endpoint's health checks.
var clientCases = map[string]struct {
	health   string
	clients  []uint64
	wantMove bool
}{
	"one client":                   {health: HealthHTTP, clients: []uint64{1}},
	"clients without an address":   {health: HealthHTTP, clients: []uint64{0}},
	"two clients":                  {health: HealthHTTP, clients: []uint64{1, 2}, wantMove: true},
	"one of two has no address":    {health: HealthHTTP, clients: []uint64{0, 1}, wantMove: true},
	"one client beside TCP checks": {health: HealthTCP, clients: []uint64{1}, wantMove: true},
	"one client without checks":    {health: HealthOff, clients: []uint64{1}, wantMove: true},
}

// newCheckedPool returns a primary and a standby that have passed their health checks. The primary has failed
// for two clients, and then served the URLs from 1 to urls.
func newCheckedPool(t *testing.T, health string, urls uint64) *Pool {
	cfg := standbyConfig()
	cfg.Health.Type = health
	p := newTestPool(t, cfg)
	for _, e := range p.endpoints {
		p.recordProbe(e, nil, &p.cfg.Health, true)
	}
	sendRequest(t, p, Hint{Client: 8, URL: 99}, outcome503)
	sendRequest(t, p, Hint{Client: 9, URL: 99}, outcome503)
	for url := range urls {
		sendRequest(t, p, hintForURL(1+url), outcome200)
	}
	time.Sleep(time.Second)
	return p
}

func TestAbandonedRequestsNeedASecondClient(t *testing.T) {
	const urls = 10
	for name, tt := range clientCases {
		synctest.Test(t, func(t *testing.T) {
			p := newCheckedPool(t, tt.health, urls)
			moved := false
			for i := range 60 {
				user := User{Client: tt.clients[i%len(tt.clients)], URL: uint64(1 + i%urls)}
				if abandon(t, p, Hint{User: user}, time.Second) == "b:1" {
					moved = true
				}
			}
			want(t, name+": the standby got requests", moved, tt.wantMove)
		})
	}
}

func TestSecondOpinionNeedsASecondClient(t *testing.T) {
	outcomes := map[string]Outcome{"a:1": outcome503, "b:1": outcome200}
	for name, tt := range clientCases {
		synctest.Test(t, func(t *testing.T) {
			p := newCheckedPool(t, tt.health, 1)
			atStandby := 0
			for i := range 60 {
				user := User{Client: tt.clients[i%len(tt.clients)], URL: 1, Write: true}
				atStandby += steadyRequests(t, p, 1, Hint{User: user, AvoidTrial: true}, outcomes)["b:1"]
			}
			want(t, name+": the standby got requests", atStandby > 0, tt.wantMove)
			want(t, name+": the primary was ejected", p.stats.BreakerOpened.Load() > 0, tt.wantMove)
		})
	}
}

func TestOtherFailuresOfOneClientEject(t *testing.T) {
	for _, failure := range []Outcome{outcomeFailure, outcomeConnClosed, outcome503} {
		synctest.Test(t, func(t *testing.T) {
			p := newCheckedPool(t, HealthHTTP, 1)
			for url := range uint64(p.cfg.Breaker.Consecutive) {
				sendRequest(t, p, Hint{Client: 1, URL: 1 + url}, failure)
			}
			want(t, "the primary's breaker", state(t, p, "a:1").Breaker, "open")
		})
	}
}
