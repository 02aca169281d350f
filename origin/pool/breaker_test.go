package pool

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// hintOnlyEndpointA selects the first of two endpoints.
var hintOnlyEndpointA = Hint{Avoid: []string{"b:1"}, StrictAvoid: true}

// An endpoint fails, keeps failing for a while, and recovers.
func TestBreakerTimeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t, staticConfig(2))
		fails := func() (picked bool) {
			l, err := p.Pick(t.Context(), hintOnlyEndpointA)
			if err != nil {
				return false
			}
			l.Observe(outcomeFailure)
			l.Done()
			return true
		}
		for range 4 {
			fails()
		}
		want(t, "after 4 failures", state(t, p, "a:1").Breaker, "closed")
		sendRequest(t, p, hintOnlyEndpointA, outcomeSuccess)
		for range 5 {
			want(t, "closed", state(t, p, "a:1").Breaker, "closed")
			fails()
		}
		want(t, "after 5 in a row", state(t, p, "a:1").Breaker, "open")
		// While it keeps failing, the breaker stays open for 1, 2, 4, ... 30 s (±20 %), with one trial
		// each time.
		for _, seconds := range []float64{1, 2, 4, 8, 16, 30, 30} {
			start := time.Now()
			for !fails() {
				time.Sleep(50 * time.Millisecond)
			}
			if d := time.Since(start).Seconds(); d < 0.8*seconds-0.1 || d > 1.2*seconds+0.1 {
				t.Errorf("open for %.1f s, want about %v", d, seconds)
			}
			want(t, "after a trial that failed", state(t, p, "a:1").Breaker, "open")
			if fails() {
				t.Error("a second request right after the trial")
			}
		}
		time.Sleep(36 * time.Second)
		var trials []*Lease
		for {
			l, err := p.Pick(t.Context(), hintOnlyEndpointA)
			if err != nil {
				break
			}
			trials = append(trials, l)
		}
		want(t, "trials at once", len(trials), 3)
		want(t, "half-open", state(t, p, "a:1").Breaker, "half-open")
		trials[0].Done() // the caller gave up, so there is no outcome
		trials[1].Observe(outcomeSuccess)
		trials[2].Observe(outcomeSuccess)
		want(t, "after two", state(t, p, "a:1").Breaker, "half-open")
		sendRequest(t, p, hintOnlyEndpointA, outcomeSuccess)
		want(t, "after three", state(t, p, "a:1").Breaker, "closed")
		if share := state(t, p, "a:1").Share; share > 0.2 {
			t.Errorf("its share right after: %v", share)
		}
		trials[1].Done()
		trials[2].Done()
		want(t, "opened", p.stats.BreakerOpened.Load(), 1)
		want(t, "closed", p.stats.BreakerClosed.Load(), 1)
		want(t, "active", state(t, p, "a:1").Active, 0)
	})
}

func TestBreakerOpensByRatio(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t, staticConfig(2))
		outcome := func(n int) Outcome {
			if n%5 < 2 { // 40 %
				return outcomeFailure
			}
			return outcomeSuccess
		}
		for n := range 500 {
			sendRequest(t, p, hintOnlyEndpointA, outcome(n))
			time.Sleep(20 * time.Millisecond)
		}
		want(t, "40 % fail", state(t, p, "a:1").Breaker, "closed")
		time.Sleep(10 * time.Second)
		n := 0
		for ; state(t, p, "a:1").Breaker == "closed"; n++ {
			sendRequest(t, p, hintOnlyEndpointA, []Outcome{outcomeFailure, outcomeSuccess}[n%2])
			time.Sleep(20 * time.Millisecond)
		}
		want(t, "50 % fail: requests until it opens", n, 21) // 10 of 20 have failed, but only the next failure checks the ratio
	})
}

// Failures of requests that began before the breaker opened are ignored.
func TestLateFailuresDoNotReopenBreaker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t, staticConfig(2))
		var late []*Lease
		for range 20 {
			late = append(late, pick(t, p, hintOnlyEndpointA))
		}
		for _, l := range late[:5] {
			l.Observe(outcomeFailure)
		}
		until := state(t, p, "a:1").OpenUntil
		time.Sleep(2 * time.Second)
		trial := pick(t, p, hintOnlyEndpointA)
		for _, l := range late[5:] {
			l.Observe(outcomeFailure)
		}
		want(t, "half-open", state(t, p, "a:1").Breaker, "half-open")
		trial.Observe(outcomeSuccess)
		for range 2 {
			sendRequest(t, p, hintOnlyEndpointA, outcomeSuccess)
		}
		want(t, "closed", state(t, p, "a:1").Breaker, "closed")
		if until.After(time.Now()) {
			t.Error("open for longer than a second")
		}
		for _, l := range append(late, trial) {
			l.Done()
		}
	})
}

// Requests that cannot be retried are not used as trials while another endpoint is usable.
func TestNonRetryableRequestsAvoidTrials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := staticConfig(2)
		cfg.Breaker.Consecutive = 1
		p := newTestPool(t, cfg)
		sendRequest(t, p, Hint{Avoid: []string{"b:1"}}, outcomeFailure)
		time.Sleep(2 * time.Second)
		for range 20 {
			want(t, "steady", sendRequest(t, p, Hint{AvoidTrial: true}, outcomeSuccess), "b:1")
		}
		want(t, "any", sendRequest(t, p, Hint{}, outcomeFailure), "a:1")
		sendRequest(t, p, Hint{AvoidTrial: true}, outcomeFailure)
		time.Sleep(3 * time.Second)
		sendRequest(t, p, Hint{AvoidTrial: true}, outcomeSuccess) // no other endpoint is left
	})
}

// If more than open_share of the endpoints are unusable, all get traffic, and successful requests close
// their breakers.
func TestPanicThreshold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := staticConfig(4)
		cfg.Policy, cfg.Breaker.Consecutive, cfg.Breaker.OpenShare = PolicyRoundRobin, 1, 50
		p := newTestPool(t, cfg)
		for range 2 {
			sendRequest(t, p, Hint{}, outcomeFailure)
		}
		picked := map[string]int{}
		for range 20 {
			picked[sendRequest(t, p, Hint{}, outcomeSuccess)]++
		}
		want(t, "two of four are open: asked", len(picked), 2)
		sendRequest(t, p, Hint{}, outcomeFailure) // the third
		clear(picked)
		for range 20 {
			picked[sendRequest(t, p, Hint{}, outcomeFailure)]++
		}
		want(t, "three are open: asked", len(picked), 4)
		for range 100 { // half close quickly, which ends panic mode; trials close the rest
			sendRequest(t, p, Hint{}, outcomeSuccess)
			time.Sleep(100 * time.Millisecond)
		}
		for _, e := range p.State().Endpoints {
			want(t, e.Address, e.Breaker, "closed")
		}
	})
}

func TestPanicThresholdIgnoresWeightZero(t *testing.T) {
	for name, tt := range map[string]struct {
		weights   []int
		healthy   []bool
		openShare int
		want      string // the endpoints that get requests
	}{
		"a healthy spare":  {[]int{1, 0}, []bool{false, true}, 99, "a:1"},
		"failing spares":   {[]int{1, 1, 0, 0}, []bool{true, false, false, false}, 50, "a:1"},
		"a spare and both": {[]int{1, 1, 0}, []bool{false, false, true}, 99, "a:1 b:1"},
	} {
		cfg := staticConfig(len(tt.weights))
		cfg.Policy = PolicyRoundRobin
		cfg.Breaker.OpenShare = tt.openShare
		for i, weight := range tt.weights {
			cfg.Endpoints[i].Weight = new(weight)
		}
		p := newTestPool(t, cfg)
		for i, healthy := range tt.healthy {
			p.endpoints[i].healthy = healthy
		}
		var picked []string
		for range 10 {
			picked = append(picked, sendRequest(t, p, Hint{}, outcomeSuccess))
		}
		slices.Sort(picked)
		want(t, name, strings.Join(slices.Compact(picked), " "), tt.want)
	}
}

// By default, if all breakers are open, Pick fails immediately.
func TestFailsFastWhenAllBreakersAreOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t, staticConfig(3))
		picked, start := 0, time.Now()
		var longest time.Duration
		for time.Since(start) < time.Minute { // 1000 requests a second, all fail
			before := time.Now()
			l, err := p.Pick(t.Context(), Hint{})
			longest = max(longest, time.Since(before))
			var none *UnavailableError
			switch {
			case err == nil:
				picked++
				l.Observe(outcomeFailure)
				l.Done()
			case !errors.As(err, &none) || none.RetryAfter < time.Second || none.RetryAfter > 36*time.Second:
				t.Fatalf("%v after %v", err, time.Since(start))
			}
			time.Sleep(time.Millisecond)
		}
		want(t, "longest wait", longest, 0)
		// Each gets five requests before its breaker opens, a trial every second, and one at the end of each pause.
		if limit := 3 * (5 + 60 + 6); picked > limit {
			t.Errorf("%d of 60000 requests went to endpoints that all fail, want at most %d", picked, limit)
		}
	})
}

func TestQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := staticConfig(1)
		cfg.Concurrency, cfg.Queue, cfg.QueueTimeout = 2, new(3), time.Second
		p := newTestPool(t, cfg)
		held := []*Lease{pick(t, p, Hint{}), pick(t, p, Hint{})}
		type result struct {
			n   int
			l   *Lease
			err error
		}
		results := make(chan result, 10)
		ctx, cancel := context.WithCancel(t.Context())
		startPick := func(ctx context.Context, n int) {
			go func() {
				l, err := p.Pick(ctx, Hint{})
				results <- result{n, l, err}
			}()
			synctest.Wait()
		}
		startPick(ctx, 1)
		startPick(t.Context(), 2)
		startPick(t.Context(), 3)
		_, err := p.Pick(t.Context(), Hint{})
		want(t, "one too many", err, ErrQueueFull)
		waiting := p.limiter.state().Waiting
		want(t, "waiting", waiting, 3)
		cancel()
		if r := <-results; r.n != 1 || !errors.Is(r.err, context.Canceled) {
			t.Errorf("given up: %v", r)
		}
		held[0].Done()
		r := <-results
		want(t, "first come", r.n, 2)
		_, err = p.Pick(t.Context(), Hint{Avoid: []string{"b:1"}, StrictAvoid: true})
		want(t, "one that does not wait", err, ErrQueueFull)
		time.Sleep(time.Second)
		if late := <-results; late.n != 3 || late.err != ErrQueueTimeout {
			t.Errorf("waited too long: %v", late)
		}
		r.l.Done()
		startPick(t.Context(), 4)
		four := <-results
		startPick(t.Context(), 5)
		cfg.Concurrency = 3
		if err := p.Apply(cfg); err != nil { // a higher limit admits the waiting request
			t.Fatal(err)
		}
		five := <-results
		for _, l := range []*Lease{held[1], four.l, five.l} {
			l.Done()
		}
		busy, waiting := p.limiter.state().Active, p.limiter.state().Waiting
		want(t, "left", busy+waiting, 0)
	})
}
