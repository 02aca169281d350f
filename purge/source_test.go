//go:build !race

package purge

// Restarts, restored disks and cloned disks in the simulation. These runs are long and use one
// goroutine, so the race detector would only slow them down.

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"edgecdn/internal/testseed"
)

// shutDown stops a node cleanly.
func (s *sim) shutDown(n *simNode) {
	s.commit(n)
	if err := n.log.Close(); err != nil {
		s.failed = err.Error()
	}
	s.crash(n, false)
}

// keepReceipts has logs keep their entries as a real node does, so that peers can fetch them.
func (s *sim) keepReceipts() {
	s.receipts = defaultTuning.receipts
	for _, n := range s.nodes {
		n.log.t.receipts = s.receipts
	}
}

// wantAllPurges checks that every node has every acknowledged purge, serves nothing that these have
// purged, and has never purged its whole cache.
func (s *sim) wantAllPurges() {
	s.t.Helper()
	s.run(s.now + 10*time.Second)
	var least [simURLs]int
	for _, p := range s.purges {
		least[p.url] = max(least[p.url], p.made)
	}
	if len(s.placed) != len(s.purges) {
		s.t.Fatalf("%d purges share %d numbers", len(s.purges), len(s.placed))
	}
	for _, n := range s.nodes {
		s.hold(n, &least, "it was acknowledged")
		if s.failed != "" || n.machine.fenced || len(n.emptied) > 0 {
			s.t.Fatalf("%s: fenced: %q, purged its cache: %q. %s", n.name, n.machine.why, n.emptied, s.failed)
		}
	}
	for _, p := range s.purges[max(0, len(s.purges)-s.cfg.missedLogs()):] {
		for _, n := range s.nodes {
			if !n.machine.has(p.source) {
				s.t.Fatalf("%s lacks %v, made at %v", n.name, p.source, p.at)
			}
		}
		by := s.nodes[s.rng.IntN(len(s.nodes))]
		for _, is := range by.machine.states(p.source, p.time) {
			if is.state != Applied {
				s.t.Fatalf("%s says that %v, made at %v, is %s on %s", by.name, p.source, p.at, is.state, is.name)
			}
		}
	}
}

// wantIdle checks that retired logs cost no traffic.
func (s *sim) wantIdle() {
	s.t.Helper()
	for _, n := range s.nodes {
		m := n.machine
		if barrier := m.barrier(0); len(m.logs) > m.cfg.logsMax || len(n.log.reached) > m.cfg.logsMax || len(barrier) > 18 {
			s.t.Fatalf("%s knows %d logs, %d durably; its barrier has %d bytes", n.name, len(m.logs), len(n.log.reached), len(barrier))
		}
		for _, p := range m.peers {
			if size := len(m.comparison(p, m.comparedLogs())); size > 64 {
				s.t.Fatalf("%s sends %s positions of %d bytes", n.name, p.Name, size)
			}
		}
	}
}

// rollingRestarts stops and starts 64 nodes three times over, a batch at a time. While a batch is
// down, some of the others take a purge: each at least once in each of its lives.
func rollingRestarts(t *testing.T, seed uint64, batch, purgers int) {
	s := newSim(t, seed, 64)
	s.keepReceipts()
	s.tick, s.gossipLoss = 250*time.Millisecond, 0.5
	for _, n := range s.nodes { // saves the simulation most of its time
		for name := range s.byName {
			n.known[name] = true
		}
	}
	s.run(3 * time.Second)
	for range 3 {
		for at := 0; at < len(s.nodes); at += batch {
			down := s.nodes[at : at+batch]
			for _, n := range down {
				s.fetch(n)
				s.purge(n)
			}
			s.run(s.now + 350*time.Millisecond)
			for _, n := range down {
				s.shutDown(n)
			}
			for i := range purgers {
				s.purge(s.nodes[(at+batch+i)%len(s.nodes)])
			}
			s.run(s.now + 200*time.Millisecond)
			for _, n := range down {
				s.start(n)
			}
			for began := s.now; slices.ContainsFunc(down, func(n *simNode) bool { return n.machine.fenced }); {
				if s.failed != "" || s.now > began+30*time.Second {
					t.Fatalf("%v: the nodes from %s on stay fenced. %s", s.now, down[0].name, s.failed)
				}
				s.run(s.now + 250*time.Millisecond)
				s.look(down[0])
			}
		}
	}
	s.wantAllPurges()
	s.wantIdle()
	t.Logf("seed %d: %d purges in %d logs within %v", seed, len(s.purges), len(s.nodes[0].machine.logs), s.now)
}

func TestRollingRestartsOf64Nodes(t *testing.T) {
	t.Parallel()
	rollingRestarts(t, 1, 32, 4)
}

func TestSoakRollingRestartsOf64Nodes(t *testing.T) {
	if os.Getenv("EDGE_SOAK") == "" {
		t.Skip("EDGE_SOAK is not set")
	}
	seed := testseed.For(t)
	t.Run("eight at a time while all others purge", func(t *testing.T) { rollingRestarts(t, seed, 8, 56) })
	t.Run("one at a time", func(t *testing.T) { rollingRestarts(t, seed, 1, 4) })
}

// restartsAndImages restarts each of five nodes many times between purges. Now and then a node is
// restored from a snapshot or replaced by a clone, and takes a purge before it meets its peers.
func restartsAndImages(t *testing.T, seed uint64, restarts, logs int) {
	s := newSim(t, seed, 5)
	s.limitLogs(logs)
	s.keepReceipts()
	s.run(3 * time.Second)
	var images []*simImage
	for i := range restarts * len(s.nodes) {
		n, other := s.nodes[i%len(s.nodes)], s.nodes[s.rng.IntN(len(s.nodes))]
		s.fetch(other)
		s.purge(n)
		s.run(s.now + time.Second)
		s.look(other)
		switch s.rng.IntN(10) {
		case 0:
			images = append(images[max(0, len(images)-2):], other.snapshot())
		case 1:
			if len(images) > 0 {
				s.awaitSpread(other)
				s.restore(other, images[s.rng.IntN(len(images))])
				s.purge(other)
				s.run(s.now + time.Second)
			}
		}
		if s.rng.IntN(2) == 0 {
			s.shutDown(n)
		} else {
			s.crash(n, s.rng.IntN(2) == 0)
		}
		s.start(n)
		s.run(s.now + time.Duration(s.rng.Int64N(int64(2*time.Second))))
	}
	s.wantAllPurges()
	t.Logf("seed %d: %d purges, %d logs forgotten", seed, len(s.purges), s.forgotten)
}

// awaitSpread waits until all nodes have what one has: the rest would be lost with its disk.
func (s *sim) awaitSpread(n *simNode) {
	for range 100 {
		s.run(s.now + 200*time.Millisecond)
		if !slices.ContainsFunc(s.purges[max(0, len(s.purges)-20):], func(p *simPurge) bool {
			return slices.ContainsFunc(s.nodes, func(other *simNode) bool { return other.log.far(p.source.Log) < p.source.Number })
		}) {
			return
		}
	}
	s.t.Fatalf("%v: the purges of %s do not spread. %s", s.now, n.name, s.failed)
}

func TestRestartsRestoresAndClones(t *testing.T) {
	t.Parallel()
	restartsAndImages(t, 1, 100, logsMax)
}

func TestSoakRestartsRestoresAndClones(t *testing.T) {
	if os.Getenv("EDGE_SOAK") == "" {
		t.Skip("EDGE_SOAK is not set")
	}
	rng := rand.New(rand.NewPCG(testseed.For(t), 0))
	for _, logs := range []int{256, 256, logsMax, logsMax} { // more starts than that, so that logs are forgotten
		restartsAndImages(t, rng.Uint64(), logs/4, logs)
	}
}

// restartOften restarts a node several times. Each time it takes a purge, but never of /0.
func (s *sim) restartOften(node, times int) {
	for range times {
		s.purgeURL(s.nodes[node], 1+s.rng.IntN(simURLs-1))
		s.run(s.now + 300*time.Millisecond)
		s.shutDown(s.nodes[node])
		s.begin(node)
		s.run(s.now + 2200*time.Millisecond)
		s.days += 10 * time.Minute
	}
}

// A purge that only one node has reaches the others, although that node was away while they
// added more logs than a position of an earlier release can list.
func TestPurgeOfLongAbsentNodeSpreads(t *testing.T) {
	s := calm(t, 3)
	s.keepReceipts()
	served := s.store(1)
	s.cut(2)
	s.run(s.now + 4*time.Second)
	s.purgeURL(s.nodes[2], 0)
	s.run(s.now + time.Second)
	s.stop(2)
	s.cut()
	s.restartOften(0, 2*activeLogsMax)
	s.want("the purge has not spread yet", served())
	s.begin(2)
	s.wantAllPurges()
	s.want("the purged page is gone", !served())
	s.wantIdle()
}

// Nodes forget the oldest logs. A snapshot from before then costs only the restored node its cache.
func TestRestoreFromBeforeForgottenLogs(t *testing.T) {
	s := calm(t, 3)
	s.keepReceipts()
	s.limitLogs(128)
	s.restartOften(0, 100)
	served, image := s.store(2), s.nodes[2].snapshot()
	s.purgeURL(s.nodes[1], 0)
	s.run(s.now + time.Second)
	s.restartOften(1, 140)
	s.wantAllPurges()
	s.wantIdle()
	s.restore(s.nodes[2], image)
	s.run(s.now + 10*time.Second)
	s.want("the purged page is gone", !served() && !s.fenced(2) && len(s.nodes[2].emptied) == 1)
	s.want(fmt.Sprint("the others keep their caches: ", s.nodes[0].emptied, s.nodes[1].emptied), len(s.nodes[0].emptied)+len(s.nodes[1].emptied) == 0)
	s.want("and fetch no old purge again", s.nodes[1].log.stats.Asked.Load() == 0)
}

// A node that applies a purge two weeks late forgets its log when the others do. Otherwise it
// would list it to them as new.
func TestLateNodeForgetsWithTheOthers(t *testing.T) {
	s := calm(t, 3)
	s.stop(2)
	p := s.purged(0)
	s.restartOften(0, 1)
	s.pass(14)
	s.begin(2)
	s.wantAllPurges()
	s.pass(18)
	for i := range s.nodes {
		s.want("it is forgotten", !s.knows(i, p))
	}
}

// Node 2 had confirmed the purge, and was then reverted with its memory: the peers remember the confirmation.
func TestNodeRevertedWithItsMemoryCatchesUp(t *testing.T) {
	s := calm(t, 3)
	s.keepReceipts()
	served := s.store(2)
	s.cut(2)
	s.run(s.now + 4*time.Second)
	s.purgeURL(s.nodes[0], 0)
	s.run(s.now + 20*time.Second)
	for _, n := range s.nodes[:2] {
		n.machine.peers[s.nodes[2].name].at[s.nodes[0].machine.own] = &peerLog{number: 1, has: 1, safe: 1}
	}
	s.cut()
	s.run(s.now + 5*time.Minute)
	if served() {
		t.Error("the purged page is still served; fenced:", s.fenced(2))
	}
}
