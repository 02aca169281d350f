package origin_test

import (
	"context"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/origin"
)

// withStandby runs test on an origin with the primary a and the standby b, in simulated time.
func withStandby(t *testing.T, test func(t *testing.T, n *network, transport *origin.Transport)) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{servers: map[string]*server{}, random: rand.New(rand.NewPCG(1, 2))}
		transport, err := origin.New(map[string]origin.Config{"o": setup{standby: true}.build(n)}, nil)
		if err != nil {
			t.Fatal(err)
		}
		test(t, n, transport)
		transport.Close()
		n.set("ab", crashed)
		time.Sleep(time.Minute) // until the servers have finished
	})
}

// failuresInBurst sends count requests 10 ms apart, and returns how many fail.
func failuresInBurst(t *testing.T, transport *origin.Transport, method string, count int) int32 {
	var failures atomic.Int32
	var requests sync.WaitGroup
	for i := range count {
		requests.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), longPatience)
			defer cancel()
			if visit(ctx, transport, i, method, "/", false) != http.StatusOK {
				failures.Add(1)
			}
		})
		time.Sleep(10 * time.Millisecond)
	}
	requests.Wait()
	return failures.Load()
}

func TestRequestsThatReachedNobodySpendNoBudget(t *testing.T) {
	for _, method := range []string{http.MethodGet, http.MethodPost} {
		withStandby(t, func(t *testing.T, n *network, transport *origin.Transport) {
			n.set("a", dark)
			if got := failuresInBurst(t, transport, method, 200); got != 0 {
				t.Errorf("%s: %d requests failed, want none while the standby is up", method, got)
			}
		})
	}
}

// The standby's breaker is still open from an outage when the primary fails again.
func TestSecondFailoverLosesNoRequest(t *testing.T) {
	for _, failure := range []serverState{crashed, dark} {
		withStandby(t, func(t *testing.T, n *network, transport *origin.Transport) {
			n.set("ab", crashed)
			failuresInBurst(t, transport, http.MethodGet, 30)
			n.set("a", up)
			failuresInBurst(t, transport, http.MethodGet, 500)
			n.set("b", up)
			n.set("a", crashed) // closes its idle connections
			n.set("a", failure)
			time.Sleep(time.Minute)
			if got := failuresInBurst(t, transport, http.MethodGet, 100); got != 0 {
				t.Errorf("%s: %d requests failed, want none while the standby is up", failure, got)
			}
		})
	}
}

// The budget alone would refuse most of their retries.
func TestTimedOutRequestsReachAnIdleStandby(t *testing.T) {
	c := cell{setup{standby: true}, event{steps: "5:a:hang"}}
	const sentBeforeTheFirstTimeout = 10 * requestsPerSecond
	if got := c.play(t).failed; got > sentBeforeTheFirstTimeout/3 {
		t.Errorf("%d requests failed, want little more than the POSTs among %d", got, sentBeforeTheFirstTimeout)
	}
}

func TestPrimaryLosesItsTraffic(t *testing.T) {
	for name, tt := range map[string]struct {
		setup      setup
		state      serverState
		secondsMax int // of failed requests, out of 55
	}{
		"clients give up first":   {setup{standby: true, impatient: true}, hanging, 20},
		"the API has one URL":     {setup{standby: true, oneURL: true}, "503", 3},
		"only health checks work": {setup{standby: true, impatient: true, health: true}, stuck, 20},
	} {
		got := cell{tt.setup, event{steps: "5:a:" + string(tt.state)}}.play(t).failed
		if limit := tt.secondsMax * requestsPerSecond; got > limit {
			t.Errorf("%s: %d requests failed, want at most %d", name, got, limit)
		}
	}
}

func TestStatus500NeverReachesTheStandby(t *testing.T) {
	withStandby(t, func(t *testing.T, n *network, transport *origin.Transport) {
		n.set("a", "500")
		if got := failuresInBurst(t, transport, http.MethodGet, 3000); got != 3000 {
			t.Errorf("%d of 3000 requests got the primary's 500, want all", got)
		}
	})
}
