package purge

import (
	"errors"
	"fmt"
	"strings"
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
			} else if !accepted && (!ok || *full != FullError{"slow", 40}) {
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

// Peers fetch a large purge in parts, a round trip for each. A long list must not leave them behind.
func TestLargePurgesFenceNobody(t *testing.T) {
	for _, senders := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			h := &fakeCluster{nodes: map[string]*fakeMesh{}, isolated: map[string]bool{}, delay: 50 * time.Millisecond}
			var nodes []*replicatorNode
			for i := range 3 {
				nodes = append(nodes, startReplicator(t, h, fmt.Sprint("n", i), newMemFS(uint64(i))))
				defer nodes[i].stop()
			}
			time.Sleep(2 * time.Second)
			const batches = 6
			var sending sync.WaitGroup
			for _, n := range nodes[:senders] {
				sending.Go(func() {
					for range batches {
						if _, err := n.replicator.Purge(t.Context(), largeRequest()); err != nil {
							t.Error(err)
						}
					}
				})
			}
			sending.Wait()
			time.Sleep(3 * time.Second)
			for _, n := range nodes {
				if fences, purges := n.Stats().Fences.Load(), n.Stats().Purges.Load(); fences != 0 || purges != uint64(senders*batches) {
					t.Errorf("%d senders: %s was fenced %d times and has %d purges, want 0 and %d", senders, n.mesh.name, fences, purges, senders*batches)
				}
			}
		})
	}
}

func TestOnlyLargePurgesWaitForReachablePeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &fakeCluster{nodes: map[string]*fakeMesh{}, isolated: map[string]bool{}}
		sender, peer := startReplicator(t, h, "sender", newMemFS(1)), startReplicator(t, h, "peer", newMemFS(2))
		defer sender.stop()
		defer peer.stop()
		wantWait := func(when string, change func(), r Request, want time.Duration) {
			time.Sleep(time.Minute)
			h.mu.Lock()
			change()
			h.mu.Unlock()
			time.Sleep(time.Second)
			began := time.Now()
			if _, err := sender.replicator.Purge(t.Context(), r); err != nil || time.Since(began) != want {
				t.Errorf("%s: %v after %v, want success after %v", when, err, time.Since(began), want)
			}
		}
		wantWait("a small purge", func() { h.delay = 5 * time.Second }, urlRequest(urlOf(0)), 0)
		wantWait("a slow peer", func() {}, largeRequest(), 2*time.Second)
		wantWait("an unreachable peer", func() { h.isolated["peer"] = true }, largeRequest(), 0)
		time.Sleep(time.Minute) // for the messages on their way
	})
}

// largeRequest takes five parts.
func largeRequest() Request {
	var urls []string
	for i := range 100 {
		urls = append(urls, urlOf(i)+"/"+strings.Repeat("x", 6000))
	}
	return urlRequest(urls...)
}

// The receipt of a trimmed purge names no entry, so no peer could ever confirm it.
func TestRepeatOfTrimmedLargePurgeDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &fakeCluster{nodes: map[string]*fakeMesh{}, isolated: map[string]bool{}}
		sender, peer := startReplicator(t, h, "sender", newMemFS(1)), startReplicator(t, h, "peer", newMemFS(2))
		defer sender.stop()
		defer peer.stop()
		time.Sleep(2 * time.Second)
		synctest.Wait()
		sender.mu.Lock()
		sender.tuning.receiptsMin = 1
		sender.mu.Unlock()
		keyed := largeRequest()
		keyed.Key = "deploy"
		first, err := sender.replicator.Purge(t.Context(), keyed)
		for i := 0; i < 10 && err == nil; i++ { // more than a segment
			_, err = sender.replicator.Purge(t.Context(), largeRequest())
		}
		if err != nil {
			t.Fatal(err)
		}
		sender.cache.sweep()
		time.Sleep(time.Minute)
		if _, ok := sender.Receipt(first.ID); ok {
			t.Fatal("the purge was not trimmed")
		}
		began := time.Now()
		if again, err := sender.replicator.Purge(t.Context(), keyed); err != nil || again.ID != first.ID || time.Since(began) != 0 {
			t.Errorf("purge %v, %v after %v, want %v at once", again.ID, err, time.Since(began), first.ID)
		}
	})
}
