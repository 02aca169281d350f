package pool

import (
	"testing"
	"testing/synctest"
	"time"
)

// abandon sends a request whose client gives up after patience, and returns the chosen address.
func abandon(t *testing.T, p *Pool, hint Hint, patience time.Duration) string {
	t.Helper()
	l := pick(t, p, hint)
	time.Sleep(patience)
	l.Observe(Outcome{Kind: Abandoned, Latency: patience})
	l.Done()
	return l.Address()
}

func TestAbandonedRequestsAreTimeoutsOnlyWithProof(t *testing.T) {
	const urls = 10
	for name, tt := range map[string]struct {
		cfg       Config
		usual     time.Duration // response time of the URLs; 0 if they were never answered
		patience  time.Duration
		responds  bool // the primary still answers another URL
		wantCount bool
	}{
		"quick URLs hang":         {cfg: standbyConfig(), usual: time.Millisecond, patience: time.Second, wantCount: true},
		"slow reports":            {cfg: standbyConfig(), usual: 300 * time.Millisecond, patience: time.Second},
		"unknown URLs":            {cfg: standbyConfig(), patience: time.Second},
		"clients leave at once":   {cfg: standbyConfig(), usual: time.Millisecond, patience: slowFailureMin - 1},
		"other URLs are answered": {cfg: standbyConfig(), usual: time.Millisecond, patience: time.Second, responds: true},
		"a lone endpoint":         {cfg: staticConfig(1), usual: time.Millisecond, patience: time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newTestPool(t, tt.cfg)
			for url := range uint64(urls) {
				if tt.usual > 0 {
					sendRequest(t, p, hintForURL(1+url), Outcome{Latency: tt.usual, Status: 200})
				}
			}
			time.Sleep(time.Second)
			start := time.Now()
			for i := uint64(0); time.Since(start) < time.Minute && state(t, p, "a:1").Breaker == "closed"; i++ {
				abandon(t, p, hintForURL(1+i%urls), tt.patience)
				if tt.responds {
					sendRequest(t, p, hintForURL(50), Outcome{Status: 200})
				}
				if time.Since(start) < p.cfg.Breaker.Window {
					want(t, name+": failures within the first window", state(t, p, "a:1").Failures, 0)
				}
			}
			a := state(t, p, "a:1")
			want(t, name+": failures were counted", a.Failures > 0, tt.wantCount)
			want(t, name+": ejected", a.Breaker != "closed", tt.wantCount)
			if tt.wantCount {
				want(t, name+": error", a.LastError, errAbandoned.Error())
				want(t, name+": time until the ejection", time.Since(start), 14*time.Second)
			}
		})
	}
}

// Otherwise a trial would always be due, and take every request of a quiet site.
func TestAbandonedTrialsReopenTheBreaker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t, staticConfig(2))
		eject(t, p, "a:1", outcomeFailure)
		trials := 0
		for url := range uint64(100) {
			time.Sleep(time.Second)
			l := pick(t, p, hintForURL(url))
			outcome := outcomeSuccess
			if l.Address() == "a:1" {
				trials++
				outcome = Outcome{Kind: Abandoned, Latency: 2 * time.Second}
			}
			time.Sleep(outcome.Latency)
			l.Observe(outcome)
			l.Done()
		}
		wantBetween(t, "trials of the hanging endpoint", trials, 4, 15)
	})
}

func TestOneQuickResponseMakesNoSlowURLOverdue(t *testing.T) {
	var times responseTimes
	times.observe(1, 20*time.Second)
	times.observe(1, time.Millisecond)
	want(t, "after one quick response", times.isOverdue(1, 30*time.Second), false)
	for range 50 {
		times.observe(1, time.Millisecond)
	}
	want(t, "after many", times.isOverdue(1, time.Second), true)
	want(t, "another URL in its slot", times.isOverdue(1+uint64(len(times)), time.Second), false)
}
