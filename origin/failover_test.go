package origin_test

import (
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
	for range count {
		requests.Go(func() {
			if visit(t.Context(), transport, method, "/", false) != http.StatusOK {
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
