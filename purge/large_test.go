package purge

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// startDistantNodes starts nodes whose round trips take 300 ms.
func startDistantNodes(t *testing.T, count int) (*fakeCluster, []*replicatorNode) {
	h := &fakeCluster{nodes: map[string]*fakeMesh{}, isolated: map[string]bool{}, delay: 150 * time.Millisecond}
	var nodes []*replicatorNode
	for i := range count {
		nodes = append(nodes, startReplicator(t, h, fmt.Sprint("n", i), newMemFS(uint64(i))))
		t.Cleanup(nodes[i].stop)
	}
	time.Sleep(2 * time.Second)
	return h, nodes
}

func wantPurgesWithoutFences(t *testing.T, nodes []*replicatorNode, want int) {
	t.Helper()
	for _, n := range nodes {
		if fences, purges := n.Stats().Fences.Load(), n.Stats().Purges.Load(); fences != 0 || purges != uint64(want) {
			t.Errorf("%s was fenced %d times and has %d purges, want 0 and %d", n.mesh.name, fences, purges, want)
		}
	}
}

// No list is refused, and none fences a distant node, however many clients and nodes send them.
func TestLargePurgesFenceNobody(t *testing.T) {
	if testing.Short() {
		t.Skip("a long simulation")
	}
	for _, c := range []struct{ nodes, senders, clients, batches int }{{3, 1, 1, 6}, {3, 3, 4, 2}, {2, 1, 20, 1}, {partialEntriesMax + 2, partialEntriesMax + 2, 1, 1}} {
		synctest.Test(t, func(t *testing.T) {
			_, nodes := startDistantNodes(t, c.nodes)
			var sending sync.WaitGroup
			for _, n := range slices.Repeat(nodes[:c.senders], c.clients) {
				sending.Go(func() {
					for range c.batches {
						if _, err := n.replicator.Purge(t.Context(), largeRequest()); err != nil {
							t.Error(err)
						}
					}
				})
			}
			sending.Wait()
			time.Sleep(10 * time.Second)
			wantPurgesWithoutFences(t, nodes, c.senders*c.clients*c.batches)
		})
	}
}

func TestLargestPurgeReachesADistantNode(t *testing.T) {
	if testing.Short() {
		t.Skip("a long simulation")
	}
	for _, c := range []struct {
		name           string
		bytesPerSecond int
		lostPart       int // counted from 1
		within         time.Duration
		extraParts     int
	}{
		{name: "a fast link", within: 2500 * time.Millisecond},
		{name: "4 Mbit/s", bytesPerSecond: 500_000, within: transferWaitMax},
		{name: "a part is dropped", lostPart: 10, within: 4 * time.Second, extraParts: requestedBytesMax / partBytes},
	} {
		synctest.Test(t, func(t *testing.T) {
			h, nodes := startDistantNodes(t, 2)
			parts := 0
			h.mu.Lock()
			h.bytesPerSecond = c.bytesPerSecond
			h.drops = func(msg []byte) bool {
				if msg[1] == kindPart {
					parts++
					return parts == c.lostPart
				}
				return false
			}
			h.mu.Unlock()
			var sending sync.WaitGroup
			const smallPurges = 10 // they must not disturb the transfer
			sending.Go(func() {
				for i := range smallPurges {
					time.Sleep(200 * time.Millisecond)
					if _, err := nodes[0].purgeURL(urlOf(i)); err != nil {
						t.Error(err)
					}
				}
			})
			began := time.Now()
			r, err := nodes[0].replicator.Purge(t.Context(), requestOfSize(EntryBytesMax-10_000))
			if took := time.Since(began); err != nil || !r.Converged || took > c.within {
				t.Errorf("%s: %v, converged %v after %v; want convergence within %v", c.name, err, r.Converged, took, c.within)
			}
			sending.Wait()
			time.Sleep(3 * time.Second)
			wantPurgesWithoutFences(t, nodes, 1+smallPurges)
			h.mu.Lock()
			defer h.mu.Unlock()
			if want := EntryBytesMax/partBytes + c.extraParts; parts > want {
				t.Errorf("%s: %d parts were sent, want at most %d", c.name, parts, want)
			}
		})
	}
}

func TestApplyingTheLargestPurgeMayTakeSeconds(t *testing.T) {
	for took, wantFences := range map[time.Duration]uint64{5 * time.Second: 0, 9 * time.Second: 1} {
		synctest.Test(t, func(t *testing.T) {
			_, nodes := startDistantNodes(t, 2)
			nodes[1].applyLock <- struct{}{}
			time.AfterFunc(took, func() { <-nodes[1].applyLock })
			if _, err := nodes[0].replicator.Purge(t.Context(), requestOfSize(EntryBytesMax-10_000)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Second)
			if got := nodes[1].Stats().Fences.Load(); got != wantFences {
				t.Errorf("%d fences if the purge is applied after %v, want %d", got, took, wantFences)
			}
		})
	}
}

// A transfer postpones the fence only while it leads somewhere.
func TestFailingTransferFencesTheNode(t *testing.T) {
	for name, fail := range map[string]func(*fakeCluster, *memFS){
		"the parts stop": func(h *fakeCluster, _ *memFS) {
			h.drops = func(msg []byte) bool { m, _ := decodeMessage(msg); return m.kind == kindPart && m.offset > 0 }
		},
		"the disk fails": func(_ *fakeCluster, disk *memFS) {
			disk.fault = func(string, string) error { return syscall.EIO }
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			h, nodes := startDistantNodes(t, 2)
			disk := nodes[1].tuning.fs.(*memFS)
			h.mu.Lock()
			disk.mu.Lock()
			fail(h, disk)
			disk.mu.Unlock()
			h.mu.Unlock()
			began := time.Now()
			_, err := nodes[0].replicator.Purge(t.Context(), largeRequest())
			if fenced, _, _ := nodes[1].replicator.FenceState(); err != nil || !fenced || time.Since(began) > 4*time.Second {
				t.Errorf("%s: %v, fenced %v after %v; want the fence and the response within 4s", name, err, fenced, time.Since(began))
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
		wantWait("a small purge", func() { h.delay = 15 * time.Second }, urlRequest(urlOf(0)), 0)
		wantWait("a slow peer", func() {}, largeRequest(), transferWaitMax)
		wantWait("an unreachable peer", func() { h.isolated["peer"] = true }, largeRequest(), 0)
		time.Sleep(time.Minute) // for the messages on their way
	})
}

// largeRequest takes five parts.
func largeRequest() Request { return requestOfSize(600_000) }

func requestOfSize(bytes int) Request {
	var urls []string
	for i := range bytes / 6020 {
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
		synctest.Sleep(2 * time.Second)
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
