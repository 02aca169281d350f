package purge

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func (c *fakeCache) Backlog() (bool, uint8) { return c.crowded.Load(), 40 }
func (c *fakeCache) CountDelay()            {}
func (c *simCache) Backlog() (bool, uint8)  { return false, 0 }
func (c *simCache) CountDelay()             {}

func TestFullNodeRefusesOperatorsButNotPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &fakeCluster{nodes: map[string]*fakeMesh{}, isolated: map[string]bool{}}
		quick, slow := startReplicator(t, h, "quick", newMemFS(1)), startReplicator(t, h, "slow", newMemFS(2))
		defer quick.stop()
		defer slow.stop()
		quick.tuning.reserveUnits, slow.tuning.reserveUnits = 0, 0 // as if it were used up
		change := func(do func()) {
			h.mu.Lock()
			do()
			h.mu.Unlock()
			time.Sleep(2 * time.Second)
		}
		try := func(when string, n *replicatorNode, key string, accepted bool) {
			r := urlRequest(urlOf(0))
			r.Key = key
			_, err := n.replicator.Purge(t.Context(), r)
			if full, ok := errors.AsType[*FullError](err); accepted && err != nil {
				t.Errorf("%s: %v, want success", when, err)
			} else if !accepted && (!ok || *full != FullError{"slow", 40, false}) {
				t.Errorf("%s: %v, want a refusal that names slow and 40%%", when, err)
			}
		}
		var waiting sync.WaitGroup
		change(func() { slow.cache.crowded.Store(true) })
		waiting.Go(func() { try("on the full node", slow, "", false) })
		synctest.Wait()
		try("before the heartbeat", quick, "key", true)
		if time.Sleep(time.Second); slow.Stats().Purges.Load() != 1 {
			t.Error("the full node has not applied its peer's purge while an operator waits")
		}
		waiting.Wait()

		change(func() { h.full = "slow" })
		try("after the heartbeat", quick, "", false)
		try("a repeated request", quick, "key", true)
		if s := quick.Stats(); s.Purges.Load() != 1 || s.Full.Load() != 1 || s.Pending.Load() != 0 {
			t.Errorf("%d purges, %d refused, %d pending; want 1, 1, 0", s.Purges.Load(), s.Full.Load(), s.Pending.Load())
		}
		waiting.Go(func() { try("the sweep ends in time", quick, "", true) })
		time.Sleep(time.Second)
		change(func() { h.full = "" })
		waiting.Wait()

		change(func() { h.full, h.isolated["slow"] = "slow", true })
		try("the full node is unreachable", quick, "", true)
	})
}

func TestFullLogHasSpaceForPeers(t *testing.T) {
	tune := smallTuning(newMemFS(1))
	tune.unsweptEntriesMax = 3
	n := startNode(t, tune, &fakeStore{})
	mustPurgeURLs(t, n, 0, 3)
	waitFor(t, func() bool { full, _ := n.Backlog(); return full })
	for i, want := range []error{nil, nil, nil, ErrFull} {
		if _, err := n.admit(&pendingPurge{submittedBy: fromPeer}); !errors.Is(err, want) {
			t.Errorf("purge %d of a peer: %v, want %v", i, err, want)
		}
	}
}
