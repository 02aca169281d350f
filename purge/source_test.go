//go:build !race

package purge

// source_test.go simulates restarts, restored disks and cloned disks. These runs are long and use one
// goroutine, so the race detector would only slow them down.

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"edgecdn/internal/testlevel"
	"edgecdn/internal/testseed"
)

func (s *sim) shutDown(n *simNode) {
	s.commit(n)
	if err := n.log.Close(); err != nil {
		s.failure = err.Error()
	}
	s.crash(n, false)
}

// keepReceipts makes the logs keep as many entries as a real node does, so that peers can fetch them.
func (s *sim) keepReceipts() {
	s.receiptsKept = defaultTuning.receiptsMin
	for _, n := range s.nodes {
		n.log.tuning.receiptsMin = s.receiptsKept
	}
}

// wantAllPurges checks that every node has every acknowledged purge, serves no purged content, and has
// never purged its whole cache.
func (s *sim) wantAllPurges() {
	s.t.Helper()
	s.run(s.now + 10*time.Second)
	var purgedAt [simURLs]int
	for _, p := range s.purges {
		purgedAt[p.url] = max(purgedAt[p.url], p.createdAt)
	}
	if len(s.byEntryID) != len(s.purges) {
		s.t.Fatalf("%d purges share %d numbers", len(s.purges), len(s.byEntryID))
	}
	for _, n := range s.nodes {
		s.checkNotServed(n, &purgedAt, "it was acknowledged")
		if s.failure != "" || n.machine.fenced || len(n.fullPurges) > 0 {
			s.t.Fatalf("%s: fenced: %q, purged its cache: %q. %s", n.name, n.machine.fenceReason, n.fullPurges, s.failure)
		}
	}
	for _, p := range s.purges[max(0, len(s.purges)-s.cfg.missedLogsLimit()):] {
		for _, n := range s.nodes {
			if !n.machine.isAppliedOrInFlight(p.source) {
				s.t.Fatalf("%s lacks %v, made at %v", n.name, p.source, p.simTime)
			}
		}
		by := s.nodes[s.rng.IntN(len(s.nodes))]
		for _, state := range by.machine.peerStates(p.source, p.wallTime) {
			if state.state != Applied {
				s.t.Fatalf("%s says that %v, made at %v, is %s on %s", by.name, p.source, p.simTime, state.state, state.name)
			}
		}
	}
}

// wantIdle checks that retired logs cost no traffic.
func (s *sim) wantIdle() {
	s.t.Helper()
	for _, n := range s.nodes {
		m := n.machine
		if barrier := m.encodeBarrier(0); len(m.logs) > m.cfg.logsMax || len(n.log.positions) > m.cfg.logsMax || len(barrier) > 18 {
			s.t.Fatalf("%s knows %d logs, %d durably; its barrier has %d bytes", n.name, len(m.logs), len(n.log.positions), len(barrier))
		}
		for _, p := range m.peers {
			if size := len(m.encodeComparison(p, m.comparedLogs())); size > 64 {
				s.t.Fatalf("%s sends %s positions of %d bytes", n.name, p.Name, size)
			}
		}
	}
}

// rollingRestarts restarts 64 nodes three times, one batch at a time. While a batch is down, some other
// nodes accept a purge. Every node also accepts one before each of its restarts.
func rollingRestarts(t *testing.T, seed uint64, batch, purgers int) {
	s := newSim(t, seed, 64)
	s.keepReceipts()
	s.tickInterval, s.gossipLoss = 250*time.Millisecond, 0.5
	for _, n := range s.nodes { // skipping discovery makes the simulation much faster
		for name := range s.byName {
			n.members[name] = true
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
				if s.failure != "" || s.now > began+30*time.Second {
					t.Fatalf("%v: the nodes from %s on stay fenced. %s", s.now, down[0].name, s.failure)
				}
				s.run(s.now + 250*time.Millisecond)
				s.checkReceipts(down[0])
			}
		}
	}
	s.wantAllPurges()
	s.wantIdle()
	t.Logf("seed %d: %d purges in %d logs within %v", seed, len(s.purges), len(s.nodes[0].machine.logs), s.now)
}

func TestRollingRestartsOf64Nodes(t *testing.T) {
	if testing.Short() {
		t.Skip("a long simulation")
	}
	t.Parallel()
	rollingRestarts(t, 1, 32, 4)
}

func TestSoakRollingRestartsOf64Nodes(t *testing.T) {
	testlevel.RequireRelease(t)
	seed := testseed.For(t)
	t.Run("eight at a time while all others purge", func(t *testing.T) { rollingRestarts(t, seed, 8, 56) })
	t.Run("one at a time", func(t *testing.T) { rollingRestarts(t, seed, 1, 4) })
}

// simulateRestartsAndRestores restarts each of five nodes many times between purges. Occasionally a
// node is restored from a snapshot or replaced by a clone, and accepts a purge before it connects to
// its peers.
func simulateRestartsAndRestores(t *testing.T, seed uint64, restarts, logs int) {
	s := newSim(t, seed, 5)
	s.limitLogs(logs)
	s.keepReceipts()
	s.run(3 * time.Second)
	var images []*simSnapshot
	for i := range restarts * len(s.nodes) {
		n, other := s.nodes[i%len(s.nodes)], s.nodes[s.rng.IntN(len(s.nodes))]
		s.fetch(other)
		s.purge(n)
		s.run(s.now + time.Second)
		s.checkReceipts(other)
		switch s.rng.IntN(10) {
		case 0:
			images = append(images[max(0, len(images)-2):], other.snapshot())
		case 1:
			if len(images) > 0 {
				s.awaitReplication(other)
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
	t.Logf("seed %d: %d purges, %d logs forgotten", seed, len(s.purges), s.evictedLogCount)
}

// awaitReplication waits until the recent purges are durable on all nodes, so that none is lost with
// n's disk.
func (s *sim) awaitReplication(n *simNode) {
	for range 100 {
		s.run(s.now + 200*time.Millisecond)
		if !slices.ContainsFunc(s.purges[max(0, len(s.purges)-20):], func(p *simPurge) bool {
			return slices.ContainsFunc(s.nodes, func(other *simNode) bool { return other.log.durableNumber(p.source.Log) < p.source.Number })
		}) {
			return
		}
	}
	s.t.Fatalf("%v: the purges of %s do not spread. %s", s.now, n.name, s.failure)
}

func TestRestartsRestoresAndClones(t *testing.T) {
	if testing.Short() {
		t.Skip("a long simulation")
	}
	t.Parallel()
	simulateRestartsAndRestores(t, 1, 100, logsMax)
}

func TestSoakRestartsRestoresAndClones(t *testing.T) {
	testlevel.RequireRelease(t)
	rng := rand.New(rand.NewPCG(testseed.For(t), 0))
	for _, logs := range []int{256, 256, logsMax, logsMax} { // more restarts than the limit, so that logs are evicted
		simulateRestartsAndRestores(t, rng.Uint64(), logs/4, logs)
	}
}

// restartOften restarts a node several times. Before each restart the node purges a URL other than /0.
func (s *sim) restartOften(node, times int) {
	for range times {
		s.purgeURL(s.nodes[node], 1+s.rng.IntN(simURLs-1))
		s.run(s.now + 300*time.Millisecond)
		s.shutDown(s.nodes[node])
		s.startNodes(node)
		s.run(s.now + 2200*time.Millisecond)
		s.wallClockOffset += 10 * time.Minute
	}
}

// A purge that only one node has still reaches the others, even if that node was absent while they
// added more logs than an earlier release's position can list.
func TestPurgeOfLongAbsentNodeIsReplicated(t *testing.T) {
	if testing.Short() {
		t.Skip("a long simulation")
	}
	s := newFaultFreeSim(t, 3)
	s.keepReceipts()
	served := s.cachePage(1)
	s.partition(2)
	s.run(s.now + 4*time.Second)
	s.purgeURL(s.nodes[2], 0)
	s.run(s.now + time.Second)
	s.crashNodes(2)
	s.partition()
	s.restartOften(0, 2*activeLogsMax)
	s.check("the purge has not spread yet", served())
	s.startNodes(2)
	s.wantAllPurges()
	s.check("the purged page is gone", !served())
	s.wantIdle()
}

// Nodes evict the oldest logs. If a node is restored from a snapshot older than that, only that node
// purges its cache.
func TestRestoreFromBeforeLogEviction(t *testing.T) {
	if testing.Short() {
		t.Skip("a long simulation")
	}
	s := newFaultFreeSim(t, 3)
	s.keepReceipts()
	s.limitLogs(128)
	s.restartOften(0, 100)
	served, image := s.cachePage(2), s.nodes[2].snapshot()
	s.purgeURL(s.nodes[1], 0)
	s.run(s.now + time.Second)
	s.restartOften(1, 140)
	s.wantAllPurges()
	s.wantIdle()
	s.restore(s.nodes[2], image)
	s.run(s.now + 10*time.Second)
	s.check("the purged page is gone", !served() && !s.allFenced(2) && len(s.nodes[2].fullPurges) == 1)
	s.check(fmt.Sprint("the others keep their caches: ", s.nodes[0].fullPurges, s.nodes[1].fullPurges), len(s.nodes[0].fullPurges)+len(s.nodes[1].fullPurges) == 0)
	s.check("and fetch no old purge again", s.nodes[1].log.stats.Asked.Load() == 0)
}

// A node that applies a purge two weeks late evicts its log at the same time as the others. Otherwise
// it would list the log to them as new.
func TestLateNodeEvictsLogWithPeers(t *testing.T) {
	s := newFaultFreeSim(t, 3)
	s.crashNodes(2)
	p := s.mustPurge(0)
	s.restartOften(0, 1)
	s.advanceDays(14)
	s.startNodes(2)
	s.wantAllPurges()
	s.advanceDays(18)
	for i := range s.nodes {
		s.check("it is forgotten", !s.hasEntry(i, p))
	}
}

// Node 2 confirmed the purge and was then reverted to a memory snapshot, while its peers remember the
// confirmation. It must still catch up.
func TestNodeRevertedWithItsMemoryCatchesUp(t *testing.T) {
	s := newFaultFreeSim(t, 3)
	s.keepReceipts()
	served := s.cachePage(2)
	s.partition(2)
	s.run(s.now + 4*time.Second)
	s.purgeURL(s.nodes[0], 0)
	s.run(s.now + 20*time.Second)
	for _, n := range s.nodes[:2] {
		n.machine.peers[s.nodes[2].name].logs[s.nodes[0].machine.ownLog] = &peerLog{highestNumber: 1, reportedNumber: 1, enforcedUpTo: 1}
	}
	s.partition()
	s.run(s.now + 5*time.Minute)
	if served() {
		t.Error("the purged page is still served; fenced:", s.allFenced(2))
	}
}
