package purge

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/share"
)

// requestOfUnits returns a purge of URLs that have 32 names each.
func requestOfUnits(actor, host string, units int) Request {
	var urls []string
	for i := range units / 32 {
		urls = append(urls, fmt.Sprintf("https://%s/./a+b?%d", host, i))
	}
	r := urlRequest(urls...)
	r.Actor = actor
	return r
}

// floodedCluster has the nodes slow, a and b. The token shop has filled slow, and the others have swept.
type floodedCluster struct {
	t          *testing.T
	network    *fakeCluster
	slow, a, b *replicatorNode
	diskOfA    *memFS
}

func inFloodedCluster(t *testing.T, test func(t *testing.T, c *floodedCluster)) {
	synctest.Test(t, func(t *testing.T) {
		network := &fakeCluster{nodes: map[string]*fakeMesh{}, isolated: map[string]bool{}, delay: 20 * time.Millisecond}
		c := &floodedCluster{t: t, network: network, diskOfA: newMemFS(1)}
		c.a = startReplicator(t, network, "a", c.diskOfA)
		c.b = startReplicator(t, network, "b", newMemFS(2))
		c.slow = startReplicator(t, network, "slow", newMemFS(3))
		defer func() {
			for _, n := range []*replicatorNode{c.a, c.b, c.slow} {
				n.stop()
			}
		}()
		for range 8 {
			c.wantAccepted(c.b, requestOfUnits("shop", "shop.test", unitsMax/8))
		}
		synctest.Sleep(time.Second)
		c.a.cache.sweep()
		c.b.cache.sweep()
		test(t, c)
	})
}

func (c *floodedCluster) reportFull(name string) {
	c.network.mu.Lock()
	c.network.full = name
	c.network.mu.Unlock()
	synctest.Sleep(2 * time.Second)
}

func (c *floodedCluster) fill() {
	c.slow.cache.crowded.Store(true)
	c.reportFull("slow")
}

func (c *floodedCluster) wantAccepted(n *replicatorNode, r Request) {
	c.t.Helper()
	began := time.Now()
	_, err := n.Purge(c.t.Context(), r)
	if err != nil || time.Since(began) > 0 {
		c.t.Errorf("%s on %s: %v after %v, want success at once", r.Actor, n.cfg.Node, err, time.Since(began))
	}
}

func (c *floodedCluster) wantOverShare(n *replicatorNode, r Request, after time.Duration) {
	c.t.Helper()
	began, counted := time.Now(), n.Stats().Shares.Refused.Load()
	_, err := n.Purge(c.t.Context(), r)
	full, ok := errors.AsType[*FullError](err)
	if !ok || *full != (FullError{"slow", 40, true}) || time.Since(began) != after {
		c.t.Errorf("%s on %s: %v after %v, want a refusal for its share after %v",
			r.Actor, n.cfg.Node, err, time.Since(began), after)
	}
	if got := n.Stats().Shares.Refused.Load() - counted; got != 1 {
		c.t.Errorf("the refusal was counted %d times", got)
	}
}

func TestFloodOfPurgesLeavesSpaceForOthers(t *testing.T) {
	inFloodedCluster(t, func(t *testing.T, c *floodedCluster) {
		c.fill()
		c.a.stop()
		c.a = startReplicator(t, c.network, "a", c.diskOfA)
		synctest.Sleep(2 * time.Second)
		flood := requestOfUnits("shop", "shop.test", 32)
		for _, n := range []*replicatorNode{c.a, c.b, c.slow} {
			c.wantOverShare(n, flood, spaceTimeout)
			c.wantAccepted(n, requestOfUnits("blog", "blog.test", 1024))
			c.wantAccepted(n, requestOfUnits("shop", "blog.test", 1024)) // one CMS server for two sites
			c.wantAccepted(n, requestOfUnits("operator", "shop.test", 1024))
			c.wantAccepted(n, Request{Kind: All, Actor: "operator"})
		}
		synctest.Sleep(slowSweepTime)
		c.wantOverShare(c.a, flood, 0)
		c.wantOverShare(c.a, requestOfUnits("shop", "shop.test:8443", 32), 0)

		c.slow.cache.crowded.Store(false)
		c.reportFull("")
		c.wantAccepted(c.a, flood)
		c.fill()
		c.wantOverShare(c.a, flood, spaceTimeout) // the next sweep may be quick
	})
}

// Otherwise owners would wait for the purge, and all sites' misses would go to their origins.
func TestWaitingPurgeIsNotInTheBarrier(t *testing.T) {
	inFloodedCluster(t, func(t *testing.T, c *floodedCluster) {
		c.fill()
		check := func(when string) {
			if number, _ := c.b.highestOwnNumber(); number != 8 {
				t.Errorf("%s, the barrier has purge %d, want 8", when, number)
			}
		}
		var waiting sync.WaitGroup
		waiting.Go(func() { c.wantOverShare(c.b, requestOfUnits("shop", "shop.test", 32), spaceTimeout) })
		synctest.Wait()
		check("during the wait")
		waiting.Wait()
		check("after the refusal")
	})
}

// Until the next heartbeat, the other nodes accept more than the reserve of the full node.
func TestFloodOnAllNodesTakesNothingFromTheReserve(t *testing.T) {
	inFloodedCluster(t, func(t *testing.T, c *floodedCluster) {
		c.slow.cache.crowded.Store(true)
		for _, n := range []*replicatorNode{c.a, c.b, c.a, c.b} {
			c.wantAccepted(n, requestOfUnits("shop", "shop.test", reserveUnits/2))
		}
		c.reportFull("slow")
		if got := c.slow.Stats().Purges.Load(); got != 12 {
			t.Errorf("the full node has %d purges, want all 12", got)
		}
		for _, n := range []*replicatorNode{c.a, c.b, c.slow} {
			c.wantAccepted(n, requestOfUnits("blog", "blog.test", reserveUnits/4))
		}
	})
}

// Otherwise a node whose sweep never ends would be fenced.
func TestReserveIsLimitedForTheWholeCluster(t *testing.T) {
	inFloodedCluster(t, func(t *testing.T, c *floodedCluster) {
		c.fill()
		const units = reserveUnits / 16
		accepted := 0
		for i := range 24 {
			site := fmt.Sprint("site", i)
			n := []*replicatorNode{c.a, c.b, c.slow}[i%3]
			if _, err := n.Purge(t.Context(), requestOfUnits(site, site+".test", units)); err == nil {
				accepted++
			}
			synctest.Sleep(time.Second)
		}
		if accepted != 15 { // the 16th would leave nothing
			t.Errorf("%d sixteenths of the reserve were accepted, want 15", accepted)
		}
	})
}

func TestWaitingPurgesLeaveSlotsForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tune := smallTuning(newMemFS(1))
		tune.pendingMax = 2 * share.LimitMin
		n := startNode(t, tune, &fakeStore{})
		n.cache.unblockPurge = make(chan struct{})
		var waiting sync.WaitGroup
		for range tune.pendingMax {
			waiting.Go(func() { _, _ = n.Purge(t.Context(), requestOfUnits("shop", "shop.test", 32)) })
		}
		synctest.Wait()
		if got := n.Stats().Shares.Refused.Load(); got != 7 {
			t.Errorf("%d purges were refused, want a ninth of %d", got, tune.pendingMax)
		}
		waiting.Go(func() { mustPurgeURLs(t, n, 0, 1) })
		synctest.Wait()
		close(n.cache.unblockPurge)
		waiting.Wait()
		if held := n.queueShares.Used(); held != 0 {
			t.Errorf("%d slots are still held", held)
		}
	})
}

func TestFloodOfKeysDropsOnlyItsOwn(t *testing.T) {
	tune := smallTuning(newMemFS(1))
	tune.keysMax, tune.receiptsMin = 8, 100
	disk := &fakeStore{}
	n := startNode(t, tune, disk)
	purge := func(actor, key string) ID {
		r := requestOfUnits(actor, actor+".test", 32)
		r.Key = key
		receipt, err := n.Purge(t.Context(), r)
		if err != nil {
			t.Fatal(err)
		}
		return receipt.ID
	}
	blog, oldest := purge("blog", "deploy"), purge("shop", "oldest")
	var newest ID
	for i := range 20 {
		newest = purge("shop", fmt.Sprint(i))
	}
	for _, when := range []string{"after the flood", "after a restart"} {
		if purge("blog", "deploy") != blog || purge("shop", "19") != newest {
			t.Errorf("%s, a retry has purged again", when)
		}
		if purge("shop", "oldest") == oldest {
			t.Errorf("%s, more keys are kept than the limit", when)
		}
		n.stop()
		n = startNode(t, tune, disk)
	}
}
