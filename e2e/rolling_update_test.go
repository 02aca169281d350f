package e2e

import (
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"
)

// rejoinTimeout is the maximum time that a returning node waits for its peers before it becomes ready.
const rejoinTimeout = 5 * time.Second

// Each node returns with its disk on a new address, and gets requests as soon as it is ready. Only the
// page that was purged meanwhile is fetched from the origin.
func TestRollingUpdateKeepsTheCache(t *testing.T) {
	full(t)
	t.Parallel()
	c := startSharing(t, "fra", "fra", "fra")
	var pages []string
	for i := range 50 {
		pages = append(pages, fmt.Sprintf("/page/%d", i))
	}
	// fetches requests all pages from a node concurrently, and returns the number of origin requests.
	fetches := func(n *clusterNode) int64 {
		before := c.totalFetches.Load()
		var all sync.WaitGroup
		for _, page := range pages {
			all.Go(func() {
				if got, want := c.servedVersion(t, n, page), c.versions.get(page).Load(); got != want {
					t.Errorf("%s%s: version %d, want %d", n.name, page, got, want)
				}
			})
		}
		all.Wait()
		return c.totalFetches.Load() - before
	}
	fetches(c.nodes[0])

	for i, n := range c.nodes {
		other := c.nodes[(i+1)%len(c.nodes)]
		eventually(t, "all objects are on disk", func() bool { return c.sumMetric(t, "edge_store_copies_pending") == 0 })
		n.signal(t, syscall.SIGTERM)
		n.wait(t)
		c.versions.get(pages[i]).Add(1)
		if status := other.callAPI(t, "POST", "/v1/purges", purgeBodyFor(pages[i]), nil); status/100 != 2 {
			t.Fatalf("purge: %d", status)
		}
		eventually(t, "the third node has the purge", func() bool {
			return c.servedVersion(t, c.nodes[(i+2)%len(c.nodes)], pages[i]) == 1
		})
		moved := freeAddress(t)
		n.editConfig(t, fmt.Sprintf("listen: %q", n.listen), fmt.Sprintf("listen: %q", moved))
		n.listen = moved

		started := time.Now()
		n.start(t)
		eventually(t, n.name+" is ready", func() bool { return n.readyStatus() == 200 })
		if time.Since(started) >= rejoinTimeout {
			t.Logf("%s may have stopped waiting for its peers: the machine is busy", n.name)
			c.awaitFetchesPerURL(t, 1)
		}
		if got := fetches(n); got > 1 {
			repeated := slices.DeleteFunc(slices.Clone(pages), func(page string) bool { return c.fetches.get(page).Load() == 1 })
			t.Errorf("the return of %s cost the origin %d requests, want at most the purged page; fetched again so far: %q", n.name, got, repeated)
		}
		c.awaitFetchesPerURL(t, 1)
	}
}

func TestReturningNodeBecomesReadyWithoutPeers(t *testing.T) {
	full(t)
	t.Parallel()
	c := startSharing(t, "fra", "fra")
	for _, n := range c.nodes {
		n.kill()
	}
	n, started := c.nodes[0], time.Now()
	n.start(t)
	c.servedVersion(t, n, "/page") // it serves requests before it is ready
	eventually(t, "it is ready", func() bool { return n.readyStatus() == 200 })
	if waited := time.Since(started); waited < rejoinTimeout || n.phase(t) != "fenced" {
		t.Errorf("ready after %v and %s, want fenced after %v", waited, n.phase(t), rejoinTimeout)
	}
}

func TestReleasedNodeDoesNotWaitForPeers(t *testing.T) {
	t.Parallel()
	c := startSharing(t, "fra", "fra")
	for _, n := range c.nodes {
		n.kill()
	}
	n := c.nodes[0]
	n.editConfig(t, "scopes: [", "scopes: [drain, ")
	n.start(t)
	if status := n.callAPI(t, "POST", "/v1/release", "", nil); status/100 != 2 {
		t.Fatalf("release: %d", status)
	}
	if status, reasons := n.readiness(); status != 200 {
		t.Errorf("after the release: %d %s", status, reasons)
	}
}
