package purge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Peers fetch a large purge in parts, a round trip for each. A long list must not leave them behind.
func TestLargePurgesFenceNobody(t *testing.T) {
	for _, c := range []struct{ senders, clients int }{{1, 1}, {3, 1}, {1, 6}, {3, 4}} {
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
			for _, n := range slices.Repeat(nodes[:c.senders], c.clients) {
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
			want := uint64(c.senders * c.clients * batches)
			for _, n := range nodes {
				if fences, purges := n.Stats().Fences.Load(), n.Stats().Purges.Load(); fences != 0 || purges != want {
					t.Errorf("%+v: %s was fenced %d times and has %d purges, want 0 and %d", c, n.mesh.name, fences, purges, want)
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

func TestTooManyLargePurgesAreRefusedWithTheSlowPeersName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &fakeCluster{nodes: map[string]*fakeMesh{}, isolated: map[string]bool{}, delay: 100 * time.Millisecond}
		sender, peer := startReplicator(t, h, "sender", newMemFS(1)), startReplicator(t, h, "distant", newMemFS(2))
		defer sender.stop()
		defer peer.stop()
		time.Sleep(2 * time.Second)
		const clients = 20
		var sending sync.WaitGroup
		for range clients {
			sending.Go(func() {
				if _, err := sender.replicator.Purge(t.Context(), largeRequest()); err != nil && (!errors.Is(err, ErrBusy) || !strings.Contains(err.Error(), "node distant")) {
					t.Errorf("error %v, want ErrBusy with the peer's name", err)
				}
			})
			synctest.Wait()
		}
		began := time.Now()
		if _, err := sender.replicator.Purge(t.Context(), urlRequest(urlOf(0))); err != nil || time.Since(began) != 0 {
			t.Errorf("a small purge: %v after %v, want success at once", err, time.Since(began))
		}
		sending.Wait()
		time.Sleep(3 * time.Second)
		refused, fences, purges := sender.Stats().Busy.Load(), peer.Stats().Fences.Load(), peer.Stats().Purges.Load()
		if refused == 0 || fences != 0 || purges != clients+1-refused {
			t.Errorf("%d refusals, %d fences and %d purges at the peer, want refusals, no fence and all other purges", refused, fences, purges)
		}
	})
}

func TestWaitingLargePurgesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &fakeCluster{nodes: map[string]*fakeMesh{}, isolated: map[string]bool{}, delay: 50 * time.Millisecond}
		sender, peer := startReplicator(t, h, "sender", newMemFS(1)), startReplicator(t, h, "peer", newMemFS(2))
		defer sender.stop()
		defer peer.stop()
		time.Sleep(2 * time.Second)
		ctx, leave := context.WithCancel(t.Context())
		request := largeRequest()
		var sending sync.WaitGroup
		for range 1 + turnWaitersMax {
			sending.Go(func() { _, _ = sender.replicator.Purge(ctx, request) })
			synctest.Wait()
		}
		began := time.Now()
		if _, err := sender.replicator.Purge(ctx, request); !errors.Is(err, ErrBusy) || time.Since(began) != 0 {
			t.Errorf("%v after %v, want ErrBusy at once", err, time.Since(began))
		}
		leave()
		synctest.Wait()
		if len(sender.replicator.turn) == 0 {
			t.Error("the turn is free after the client left, want it held until the peer has the purge")
		}
		sending.Wait()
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
