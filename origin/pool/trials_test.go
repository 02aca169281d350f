package pool

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var outcomeTimeout = Outcome{Kind: NoConnection, Latency: 5 * time.Second}

func standbyConfig() Config {
	cfg := staticConfig(2)
	cfg.Endpoints[1].Priority = 1
	return cfg
}

// only returns a hint that selects one endpoint, and causes no early trial.
func only(p *Pool, address string) Hint {
	hint := Hint{StrictAvoid: true, Optional: true}
	for _, e := range p.State().Endpoints {
		if e.Address != address {
			hint.Avoid = append(hint.Avoid, e.Address)
		}
	}
	return hint
}

// eject opens an endpoint's breaker with failures to connect.
func eject(t *testing.T, p *Pool, address string, failure Outcome) {
	t.Helper()
	for state(t, p, address).Breaker == "closed" {
		sendRequest(t, p, only(p, address), failure)
	}
}

// ejectForLong lets an endpoint refuse connections until its breaker's pause is at least 24 s.
func ejectForLong(t *testing.T, p *Pool, address string) {
	t.Helper()
	eject(t, p, address, outcomeFailure)
	for range 5 {
		time.Sleep(time.Until(state(t, p, address).OpenUntil))
		sendRequest(t, p, only(p, address), outcomeFailure)
	}
}

// steadyPosts sends count requests for one URL that cannot be retried, and returns how many each endpoint got.
func steadyPosts(t *testing.T, p *Pool, count int, gap time.Duration, outcomes map[string]Outcome) map[string]int {
	got := map[string]int{}
	for range count {
		time.Sleep(gap)
		l, err := p.Pick(t.Context(), Hint{AvoidTrial: true})
		if err != nil {
			continue
		}
		got[l.Address()]++
		l.Observe(outcomes[l.Address()])
		l.Done()
	}
	return got
}

func wantBetween(t *testing.T, what string, got, low, high int) {
	t.Helper()
	if got < low || got > high {
		t.Errorf("%s: got %d, want %d to %d", what, got, low, high)
	}
}

// One endpoint has returned during a long pause, and then the other fails.
func TestRollingRestart(t *testing.T) {
	for name, tt := range map[string]struct {
		cfg               Config
		returned, failing string
	}{
		"equal":   {staticConfig(2), "a:1", "b:1"},
		"primary": {standbyConfig(), "a:1", "b:1"},
		"standby": {standbyConfig(), "b:1", "a:1"},
	} {
		for _, failure := range []Outcome{outcomeFailure, outcomeConnClosed, outcome503} {
			synctest.Test(t, func(t *testing.T) {
				p := newTestPool(t, tt.cfg)
				ejectForLong(t, p, tt.returned)
				time.Sleep(2 * time.Second)
				got := steadyPosts(t, p, 100, 10*time.Millisecond, map[string]Outcome{tt.failing: failure})
				wantBetween(t, name+": requests at the endpoint that has returned", got[tt.returned], 85, 100)
				want(t, name+": its breaker", state(t, p, tt.returned).Breaker, "closed")
			})
		}
	}
}

func TestEarlyTrialsComeEverySecondAndKeepThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t, staticConfig(2))
		ejectForLong(t, p, "a:1")
		until := state(t, p, "a:1").OpenUntil
		got := steadyPosts(t, p, 100, 100*time.Millisecond, map[string]Outcome{"a:1": outcome503, "b:1": outcome503})
		wantBetween(t, "trials in 10 s while nothing works", got["a:1"], 9, 10)
		want(t, "end of the pause", state(t, p, "a:1").OpenUntil, until)
		got = steadyPosts(t, p, 100, 100*time.Millisecond, map[string]Outcome{"a:1": outcome503})
		want(t, "trials once the other endpoint works", got["a:1"], 0)
	})
}

func TestOneFailingURLCausesNoEarlyTrial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t, standbyConfig())
		ejectForLong(t, p, "a:1")
		for range 10 {
			want(t, "a good URL", sendRequest(t, p, hintForURL(1), outcomeSuccess), "b:1")
			for range 10 {
				want(t, "the failing URL", sendRequest(t, p, hintForURL(2), outcome503), "b:1")
				time.Sleep(100 * time.Millisecond)
			}
		}
	})
}

// With less than one request a second, a trial of the broken primary is always due.
func TestBrokenEndpointDoesNotGetAllRequestsOfAQuietSite(t *testing.T) {
	for _, standbyFailures := range []int{1, 5} { // its breaker stays closed, or opens
		synctest.Test(t, func(t *testing.T) {
			p := newTestPool(t, standbyConfig())
			ejectForLong(t, p, "a:1")
			for range standbyFailures {
				sendRequest(t, p, only(p, "b:1"), outcomeFailure)
			}
			got := steadyPosts(t, p, 10, 2*time.Second, map[string]Outcome{"a:1": outcome503})
			wantBetween(t, "requests at the standby", got["b:1"], 8, 10)
		})
	}
}

// The only URL has failed at both endpoints, so the primary's failed trials could be the URL's fault.
func TestFailedTrialsPauseAnEndpointThatServesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t, standbyConfig())
		eject(t, p, "a:1", outcomeFailure)
		steadyPosts(t, p, 30, 100*time.Millisecond, map[string]Outcome{"a:1": outcome503, "b:1": outcome503})
		got := steadyPosts(t, p, 600, 100*time.Millisecond, map[string]Outcome{"a:1": outcome503})
		wantBetween(t, "requests at the primary in a minute", got["a:1"], 2, 6)
	})
}

func TestFewEarlyTrialsWaitForEndpointsThatTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t, staticConfig(20))
		for _, e := range p.State().Endpoints {
			eject(t, p, e.Address, outcomeTimeout)
		}
		for _, e := range p.endpoints {
			e.breaker.openUntil = time.Now().Add(time.Minute)
		}
		time.Sleep(2 * time.Second)
		start := time.Now()
		trials := 0
		for range 100 {
			if _, err := p.Pick(t.Context(), Hint{}); err == nil {
				trials++
			}
		}
		want(t, "trials", trials, 3)
		want(t, "wait of the other requests", time.Since(start), 0)
	})
}

func TestOverdueTrialTakesAnyRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t, staticConfig(2))
		eject(t, p, "a:1", outcomeFailure)
		got := steadyPosts(t, p, 600, 100*time.Millisecond, map[string]Outcome{"a:1": outcome503})
		wantBetween(t, "requests in a minute while it is broken", got["a:1"], 3, 4)
		time.Sleep(time.Minute)
		hedge := Hint{AvoidTrial: true, Optional: true}
		want(t, "an optional request", sendRequest(t, p, hedge, outcomeSuccess), "b:1")
		steadyPosts(t, p, overdueAfterRequests+3, time.Millisecond, nil)
		want(t, "breaker after its return", state(t, p, "a:1").Breaker, "closed")
	})
}

func TestOverdueTrialsLoseFewRequests(t *testing.T) {
	gaveUp := Outcome{Kind: Canceled, Latency: time.Second}
	for name, tt := range map[string]struct {
		gap    time.Duration
		result Outcome
		most   int
	}{
		"a quiet site":                   {time.Minute, outcome503, 11},
		"clients give up":                {100 * time.Millisecond, gaveUp, 5},
		"a quiet site's clients give up": {time.Minute, gaveUp, 11},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newTestPool(t, staticConfig(2))
			eject(t, p, "a:1", outcomeFailure)
			got := steadyPosts(t, p, 600, tt.gap, map[string]Outcome{"a:1": tt.result})
			wantBetween(t, name+": requests at the broken endpoint", got["a:1"], 1, tt.most)
		})
	}
}

// The response header of an upload or a gRPC stream may take hours.
func TestLongOverdueTrialsLeaveRoomForAFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t, staticConfig(2))
		eject(t, p, "a:1", outcomeFailure)
		for range 300 {
			time.Sleep(time.Second)
			pick(t, p, Hint{AvoidTrial: true})
		}
		eject(t, p, "b:1", outcomeFailure)
		got := steadyPosts(t, p, 10, time.Millisecond, nil)
		want(t, "requests at the endpoint that has returned", got["a:1"], 10)
	})
}

// All trials of the only endpoint that may work are under way when another request arrives.
func TestRequestWaitsForTrials(t *testing.T) {
	const soon = 300 * time.Millisecond
	for name, tt := range map[string]struct {
		hint        Hint
		concurrency int
		earlier     Outcome // opened the breaker
		result      Outcome // of the trials
		resultAfter time.Duration
		wantWait    time.Duration
		wantLease   bool
	}{
		"they succeed": {earlier: outcomeFailure, resultAfter: soon, wantWait: soon, wantLease: true},
		"a stream's session": {
			hint: Hint{StrictAvoid: true}, earlier: outcomeFailure, resultAfter: soon, wantWait: soon, wantLease: true,
		},
		"no slot is free": {
			concurrency: 3, earlier: outcomeFailure, resultAfter: soon, wantWait: soon, wantLease: true,
		},
		"they fail":    {earlier: outcomeFailure, result: outcomeFailure, resultAfter: soon, wantWait: soon},
		"they hang":    {earlier: outcomeFailure, resultAfter: time.Minute, wantWait: trialWaitMax},
		"it timed out": {earlier: outcomeTimeout, resultAfter: soon},
		"optional":     {hint: Hint{Optional: true}, earlier: outcomeFailure, resultAfter: soon},
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg := staticConfig(2)
			cfg.Concurrency = tt.concurrency
			p := newTestPool(t, cfg)
			eject(t, p, "b:1", tt.earlier)
			time.Sleep(2 * time.Second)
			eject(t, p, "a:1", outcomeTimeout)
			for range 3 {
				trial := pick(t, p, only(p, "b:1"))
				time.AfterFunc(tt.resultAfter, func() {
					trial.Observe(tt.result)
					trial.Done()
				})
			}
			start := time.Now()
			l, err := p.Pick(t.Context(), tt.hint)
			want(t, name+": wait", time.Since(start), tt.wantWait)
			want(t, name+": got b", err == nil && l.Address() == "b:1", tt.wantLease)
			if tt.concurrency == 0 {
				want(t, name+": counted", p.stats.TrialWaits.Load() == 1, tt.wantWait > 0)
			}
		})
	}
}

// While all endpoints are down, some trial is nearly always under way. It must not delay the fallback of others.
func TestTrialsDuringAnOutageDelayFewRequests(t *testing.T) {
	for name, tt := range map[string]struct {
		endpoints          int
		failAfter, waitMax time.Duration
	}{
		"one refuses":            {1, 50 * time.Millisecond, 50 * time.Millisecond},
		"twenty refuse":          {20, 50 * time.Millisecond, 50 * time.Millisecond},
		"twenty time out":        {20, 2 * time.Second, 0},
		"twenty time out sooner": {20, 500 * time.Millisecond, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newTestPool(t, staticConfig(tt.endpoints))
			for range 4000 {
				go func() {
					start := time.Now()
					l, err := p.Pick(t.Context(), Hint{})
					if waited := time.Since(start); waited > tt.waitMax && !t.Failed() {
						t.Errorf("%s: waited %v, want at most %v", name, waited, tt.waitMax)
					}
					if err == nil {
						time.Sleep(tt.failAfter)
						l.Observe(Outcome{Kind: NoConnection, Latency: tt.failAfter})
						l.Done()
					}
				}()
				time.Sleep(9 * time.Millisecond)
			}
			time.Sleep(time.Minute)
		})
	}
}

func TestCanceledWaitForTrialsFreesItsSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t, staticConfig(2))
		eject(t, p, "b:1", outcomeFailure)
		time.Sleep(2 * time.Second)
		eject(t, p, "a:1", outcomeFailure)
		for range 3 {
			pick(t, p, Hint{})
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		_, err := p.Pick(ctx, Hint{})
		want(t, "error", err, context.DeadlineExceeded)
		want(t, "slots in use", p.State().Active, 3)
	})
}

func TestEndpointWithWeightZeroCannotTakeOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := staticConfig(2)
		cfg.Endpoints[1].Weight = new(0)
		p := newTestPool(t, cfg)
		for url := range uint64(100) {
			sendRequest(t, p, hintForURL(url), outcome503)
		}
		want(t, "breaker of the only real endpoint", state(t, p, "a:1").Breaker, "closed")
	})
}

func TestDownEndpointIsCheckedEverySecondOnlyWhileNeeded(t *testing.T) {
	for name, tt := range map[string]struct {
		weight    int // of a, which is down
		otherDown bool
		otherGets Outcome
		low, high int // checks in a minute
	}{
		"the other works":       {weight: 1, low: 4, high: 8},
		"the other is down":     {weight: 1, otherDown: true, low: 58, high: 62},
		"the other answers 503": {weight: 1, otherGets: outcome503, low: 58, high: 62},
		"it has weight 0":       {otherDown: true, low: 4, high: 8},
	} {
		synctest.Test(t, func(t *testing.T) {
			var checks atomic.Int32
			cfg := staticConfig(2)
			cfg.Endpoints[0].Weight = &tt.weight
			cfg.Health = Health{Type: HealthTCP, Interval: 10 * time.Second}
			cfg.Probe.Dial = func(_ context.Context, _, address string) (net.Conn, error) {
				if address == "a:1" {
					checks.Add(1)
				}
				if address == "a:1" || tt.otherDown {
					return nil, errors.New("connection refused")
				}
				client, server := net.Pipe()
				server.Close()
				return client, nil
			}
			p := newTestPool(t, cfg)
			go p.Run(t.Context())
			time.Sleep(5 * time.Second)
			checks.Store(0)
			steadyPosts(t, p, 600, 100*time.Millisecond, map[string]Outcome{"b:1": tt.otherGets})
			wantBetween(t, name+": checks", int(checks.Load()), tt.low, tt.high)
		})
	}
}

func TestPassedCheckIsRepeatedSoonOnlyWhileNeeded(t *testing.T) {
	for endpoints, wantSoon := range map[int]bool{1: true, 2: false} {
		synctest.Test(t, func(t *testing.T) {
			var returned atomic.Bool
			passed := make(chan time.Time, 10)
			cfg := staticConfig(endpoints)
			cfg.Health = Health{Type: HealthTCP, Interval: 10 * time.Second, Rise: 2}
			cfg.Probe.Dial = func(_ context.Context, _, address string) (net.Conn, error) {
				if address == "a:1" && !returned.Load() {
					return nil, errors.New("connection refused")
				}
				if address == "a:1" {
					passed <- time.Now()
				}
				client, server := net.Pipe()
				server.Close()
				return client, nil
			}
			p := newTestPool(t, cfg)
			go p.Run(t.Context())
			time.Sleep(time.Minute)
			returned.Store(true)
			first, second, third := <-passed, <-passed, <-passed
			want(t, "the second check follows soon", second.Sub(first) == risingProbePause, wantSoon)
			want(t, "the third waits for the interval", third.Sub(second) >= 8*time.Second, true)
		})
	}
}
