package pool

import (
	"testing"
	"testing/synctest"
	"time"
)

var (
	outcomeConnClosed = Outcome{Kind: NoResponse, Latency: time.Millisecond}  // connection closed without a response
	outcome503        = Outcome{Kind: BadResponse, Latency: time.Millisecond} // or another error status
)

func hintForURL(url uint64) Hint { return Hint{URL: url} }

// A single failing URL ejects no endpoint, regardless of the number of endpoints and of other traffic.
func TestFailingURLOpensNoBreaker(t *testing.T) {
	for _, endpoints := range []int{1, 2, 3} {
		for _, outcome := range []Outcome{outcomeConnClosed, outcome503} {
			for _, others := range []int{0, 1, 5} {
				synctest.Test(t, func(t *testing.T) {
					p := newTestPool(t, staticConfig(endpoints))
					for range 200 {
						hint := hintForURL(1)
						for range endpoints { // try each endpoint
							l := pick(t, p, hint)
							l.Observe(outcome)
							l.Done()
							hint.Avoid = append(hint.Avoid, l.Address())
						}
						for i := range others {
							sendRequest(t, p, hintForURL(uint64(2+i)), outcomeSuccess)
						}
						time.Sleep(100 * time.Millisecond)
					}
					var held []*Lease
					for range 20 {
						held = append(held, pick(t, p, hintForURL(9)))
					}
					for _, l := range held {
						l.Observe(outcomeSuccess)
						l.Done()
					}
					for _, e := range p.State().Endpoints {
						want(t, e.Address, e.Breaker, "closed")
					}
				})
			}
		}
	}
}

// An endpoint that fails while others succeed is ejected, even if all requests are for one URL.
func TestFailingEndpointIsEjected(t *testing.T) {
	for _, outcome := range []Outcome{outcomeConnClosed, outcome503} {
		for _, urls := range []uint64{1, 100} {
			synctest.Test(t, func(t *testing.T) {
				cfg := staticConfig(3)
				cfg.Policy = PolicyRoundRobin
				p := newTestPool(t, cfg)
				failed := 0
				for i := range uint64(300) {
					l := pick(t, p, hintForURL(1+i%urls))
					if l.Address() == "a:1" {
						failed++
						l.Observe(outcome)
					} else {
						l.Observe(outcomeSuccess)
					}
					l.Done()
					time.Sleep(time.Millisecond)
				}
				if failed > 7 {
					t.Errorf("%d requests went to the endpoint that fails, with %d URLs", failed, urls)
				}
			})
		}
	}
}

// If all endpoints return error responses, the last one is not ejected.
func TestErrorResponsesDoNotEjectLastEndpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t, staticConfig(3))
		for i := range uint64(2000) {
			sendRequest(t, p, hintForURL(i), outcome503)
			time.Sleep(10 * time.Millisecond)
		}
	})
}

// If the only endpoint sends no response for a whole window, its breaker opens but still lets a few
// requests through. The first response, even an error, closes the breaker.
func TestSingleUnresponsiveEndpoint(t *testing.T) {
	for name, outcome := range map[string]Outcome{"refuses": outcomeFailure, "closes": outcomeConnClosed} {
		for _, urls := range []uint64{1, 100} {
			for _, response := range []Outcome{outcomeSuccess, outcome503} {
				t.Run(name, func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						p := newTestPool(t, staticConfig(1))
						url := func(i int) Hint { return hintForURL(1 + uint64(i)%urls) }
						for i := range 100 { // for ten seconds
							sendRequest(t, p, url(i), outcome)
							time.Sleep(100 * time.Millisecond)
						}
						sendRequest(t, p, url(0), outcome)
						want(t, "after the window", state(t, p, "a:1").Breaker, "open")
						for range 3 {
							var held []*Lease
							for i := range 50 {
								if l, err := p.Pick(t.Context(), url(i+50)); err == nil {
									held = append(held, l)
								}
							}
							if n := len(held); n < 2 || n > 3 {
								t.Errorf("%d requests at once, with %d URLs", n, urls)
							}
							for _, l := range held {
								l.Observe(outcome)
								l.Done()
							}
						}
						sendRequest(t, p, url(0), response)
						var held []*Lease
						for i := range 50 {
							held = append(held, pick(t, p, url(i)))
						}
						for _, l := range held {
							l.Done()
						}
						want(t, "after an answer", state(t, p, "a:1").Breaker, "closed")
					})
				})
			}
		}
	}
}

// Several URLs that fail on every endpoint do not block later requests for other URLs, even if they
// were the only traffic.
func TestHangingURLsDoNotBlockOtherURLs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t, staticConfig(3))
		for i := range uint64(400) {
			if l, err := p.Pick(t.Context(), hintForURL(1+i%7)); err == nil {
				l.Observe(outcomeConnClosed)
				l.Done()
			}
			time.Sleep(100 * time.Millisecond)
		}
		sendRequest(t, p, hintForURL(99), outcomeSuccess)
		var held []*Lease
		for i := range uint64(20) {
			held = append(held, pick(t, p, hintForURL(100+i)))
		}
		for _, l := range held {
			l.Done()
		}
	})
}

// An endpoint that refused connections is not treated as the fastest, even much later.
func TestRefusedConnectionsCountAsSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t, staticConfig(2))
		for range 5 {
			sendRequest(t, p, hintOnlyEndpointA, outcomeFailure)
		}
		e := state(t, p, "a:1")
		want(t, "share while it is out", e.Share, 0)
		time.Sleep(10 * time.Minute)
		if e = state(t, p, "a:1"); e.Latency < time.Second {
			t.Errorf("latency: %v", e.Latency)
		}
		p.mu.Lock()
		cost := p.endpoints[0].latency.cost(time.Now(), 1)
		p.mu.Unlock()
		want(t, "cost of a second request", cost, float64(unknownLatencyPenalty))
	})
}

// The primary answers 503 to the POSTs for one URL, for 30 s.
func TestSecondOpinion(t *testing.T) {
	refusal := Outcome{Latency: time.Millisecond, Status: 405}
	for name, tt := range map[string]struct {
		lastServed uint64 // by the primary; 0 for none
		prefer     string
		sticky     bool
		standby    Outcome
		low, high  int // requests at the standby, of 300
	}{
		"an API with one URL":     {lastServed: 1, standby: outcome200, low: 270, high: 295},
		"broken from the start":   {standby: outcome200, low: 270, high: 295},
		"a webhook among pages":   {lastServed: 2, standby: outcome200},
		"a read-only standby":     {lastServed: 1, standby: refusal, low: 3, high: 3},
		"the URL fails there too": {lastServed: 1, standby: outcome503, low: 3, high: 3},
		"a session with a cookie": {lastServed: 1, prefer: "a:1", standby: outcome200},
		"a hashed session":        {lastServed: 1, sticky: true, standby: outcome200},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newTestPool(t, standbyConfig())
			if tt.lastServed != 0 {
				sendRequest(t, p, hintForURL(tt.lastServed), outcome200)
			}
			post := Hint{URL: 1, Write: true, AvoidTrial: true, Prefer: tt.prefer, Sticky: tt.sticky}
			got := steadyRequests(t, p, 300, post, map[string]Outcome{"a:1": outcome503, "b:1": tt.standby})
			wantBetween(t, name+": requests at the standby", got["b:1"], tt.low, tt.high)
		})
	}
}

func TestCommonOutageExcusesNoEndpointThatKeepsFailing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t, roundRobinConfig())
		post := Hint{URL: 1, Write: true, AvoidTrial: true}
		steadyRequests(t, p, 20, post, map[string]Outcome{"a:1": outcome503, "b:1": outcome503})
		want(t, "breakers opened while both fail", p.stats.BreakerOpened.Load(), 0)
		got := steadyRequests(t, p, 200, post, map[string]Outcome{"a:1": outcome503, "b:1": outcome200})
		wantBetween(t, "requests at the endpoint that keeps failing", got["a:1"], 5, 15)
	})
}

// This is why a silence has its own URL: its failureStreak is endpoint-wide, but one URL explains the silence.
func TestURLThatHangsAfterAnotherFailedEjectsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t, standbyConfig())
		sendRequest(t, p, hintForURL(1), outcome200)
		sendRequest(t, p, hintForURL(2), outcome503)
		got := steadyRequests(t, p, 300, hintForURL(3), map[string]Outcome{"a:1": outcomeConnClosed})
		want(t, "requests at the standby", got["b:1"], 0)
	})
}
