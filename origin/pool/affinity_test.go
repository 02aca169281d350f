package pool

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

func TestSlowStartMovesAHashOnce(t *testing.T) {
	for _, size := range []int{3, 5} {
		synctest.Test(t, func(t *testing.T) {
			p := newTestPool(t, staticConfig(2))
			var at [1000]string
			var moves [len(at)]int
			round := func() (atNew int) {
				random := rand.New(rand.NewPCG(1, 2))
				for i := range at {
					got := sendRequest(t, p, Hint{Hash: random.Uint64(), Sticky: true}, outcomeSuccess)
					if at[i] != "" && at[i] != got {
						if moves[i]++; moves[i] > 1 {
							t.Fatalf("hash %d moved again, from %s to %s", i, at[i], got)
						}
					}
					if at[i] = got; got > "b:1" {
						atNew++
					}
				}
				return atNew
			}
			round()
			want(t, "Apply", p.Apply(staticConfig(size)), nil)
			first, last := round(), 0
			for range 11 {
				time.Sleep(time.Second)
				last = round()
			}
			if full := len(at) * (size - 2) / size; first == 0 || first > full/5 || last < full*4/5 {
				t.Errorf("the new endpoints began with %d hashes and ended with %d; their share is %d", first, last, full)
			}
		})
	}
}

func TestTrialsDoNotDivertSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t, staticConfig(2))
		sessions := map[string]Hint{}
		for hash := range uint64(20) {
			hint := Hint{Hash: hash, Sticky: true}
			sessions[sendRequest(t, p, hint, outcomeSuccess)] = hint
		}
		for range 5 {
			sendRequest(t, p, sessions["b:1"], outcomeFailure)
		}
		want(t, "while the breaker is open", sendRequest(t, p, sessions["b:1"], outcomeSuccess), "a:1")
		time.Sleep(2 * time.Second)
		want(t, "by hash", sendRequest(t, p, sessions["a:1"], outcomeSuccess), "a:1")
		want(t, "by address", sendRequest(t, p, Hint{Prefer: "a:1"}, outcomeSuccess), "a:1")
		for range 3 {
			want(t, "its own session", sendRequest(t, p, sessions["b:1"], outcomeSuccess), "b:1")
		}
		want(t, "breaker", state(t, p, "b:1").Breaker, "closed")
	})
}
