package e2e

// A round of the combination test for a disk that has stopped writing. One site takes its shares of the queue of copies
// and of the write backlog, and another site's files must still reach the disk.

import (
	"fmt"
	"path/filepath"
	"testing"
)

const (
	// floodBodyBytes fits in the memory cache, so such a body reaches the disk through the queue of copies.
	floodBodyBytes = 200_000
	// floodBatch bodies are more than the memory cache holds.
	floodBatch = 50
	// backlogShareBytes is one origin's share on a node with a small memory cache.
	backlogShareBytes = 32 << 20
)

// runFrozenDisk needs a loop device.
func runFrozenDisk(t *testing.T, program string) {
	const seed = 1 // one node
	t.Run("frozen disk", func(t *testing.T) {
		disk := newLoopDevice(t)
		r := newComboRound(t, seed, new(counterMap))
		r.addNodes(program)
		delete(r.nodeSettings[0], "store")
		r.nodeSettings[0].add(`store: {memory: {bytes: 8MiB}, disk: [{path: %q, bytes: 128MiB}]}`, filepath.Join(disk.dir, "cache"))
		greedy := newApplicationSite(r, "greedy")
		greedy.probe(comboResource{path: "/photo", size: floodBodyBytes})
		greedy.probe(comboResource{path: "/file", size: diskBodyBytes})
		neighbour := newNeighbourSite(r)
		r.fixedConfigSites = []*comboSite{greedy, neighbour.comboSite}
		defer r.report()
		r.startNodes()
		r.oracle.visitors = newComboVisitors(t, r.nodes)
		scenarios := neighbour.findScenarios(r.probeScenarios())
		photos := &crawl{scenario: scenarios[0]}
		files := &crawl{scenario: scenarios[1]}
		metric := func(name string, labels ...string) float64 { return metricSum(t, r.nodes[0].node, name, labels...) }

		thaw := disk.freeze(t)
		eventually(t, "the crawl has filled its share of the backlog", func() bool {
			photos.request(floodBatch)
			return metric("edge_store_disk_backlog_bytes") > backlogShareBytes-2*floodBodyBytes
		})
		// For two seconds, the crawl's copies now wait, and the next ones queue behind them.
		var pages []comboProbe
		for i := range 20 { // together within the eighth that the queue keeps for other origins
			pages = append(pages, memberA.withQuery(fmt.Sprint("page=", i)))
		}
		neighbour.page.send(pages...)
		photos.request(floodBatch)
		files.request(1)
		eventually(t, "a write is dropped", func() bool { return metric("edge_store_disk_dropped_total", `reason="backlog"`) > 0 })
		neighbour.file.send(memberA)
		neighbour.visit("frozen")
		thaw()

		eventually(t, "the disk has caught up", func() bool {
			return metric("edge_store_copies_pending")+metric("edge_store_disk_backlog_bytes") == 0
		})
		noError(t, r.restart(newDice(seed)))
		neighbour.page.wantHits(pages...)
		neighbour.file.wantHits(memberA)
		neighbour.visit("frozen")
		r.checkNodes()
	})
}

func (s *comboScenario) wantHits(probes ...comboProbe) {
	for _, p := range probes {
		if got := s.send(p); !got.isHit() {
			s.site.round.t.Errorf("%s: got %q, want a hit", s.url, got.Header.Get("Cache-Status"))
		}
	}
}

// crawl requests one resource under ever new URLs.
type crawl struct {
	scenario *comboScenario
	sent     int
}

func (c *crawl) request(count int) {
	for range count {
		c.sent++
		c.scenario.send(guestC.withQuery(fmt.Sprint("crawl=", c.sent)))
	}
}
