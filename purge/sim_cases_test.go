package purge

import (
	"slices"
	"syscall"
	"testing"
	"time"
)

// newFaultFreeSim returns a running simulation without message loss or disk stalls.
func newFaultFreeSim(t *testing.T, nodes int) *sim {
	s := newSim(t, 1, nodes)
	s.dropRate, s.streamLoss, s.gossipLoss = 0, 0, 0
	s.run(4 * time.Second)
	return s
}

func (s *sim) allFenced(which ...int) bool {
	for _, i := range which {
		if !s.nodes[i].machine.fenced {
			return false
		}
	}
	return true
}

func (s *sim) partition(which ...int) {
	clear(s.partitionSide)
	for _, i := range which {
		s.partitionSide[s.nodes[i].name] = 1
	}
	s.updateLinks()
}

// mustPurge purges a random URL on a node, and returns the purge once it is durable.
func (s *sim) mustPurge(node int) *simPurge {
	n := len(s.purges)
	s.purge(s.nodes[node])
	s.run(s.now + 10*time.Millisecond)
	if len(s.purges) == n {
		s.t.Fatal("the purge was not made")
	}
	return s.purges[n]
}

func (s *sim) crashNodes(which ...int) {
	for _, i := range which {
		s.crash(s.nodes[i], true)
	}
}

func (s *sim) startNodes(which ...int) {
	for _, i := range which {
		s.start(s.nodes[i])
	}
}

// reportedState returns the state of p on s.nodes[of], as reported by s.nodes[by].
func (s *sim) reportedState(by, of int, p *simPurge) State {
	for _, state := range s.nodes[by].machine.peerStates(p.source, p.wallTime) {
		if state.name == s.nodes[of].name {
			return state.state
		}
	}
	return ""
}

func (s *sim) hasEntry(node int, p *simPurge) bool {
	return s.nodes[node].machine.isAppliedOrInFlight(p.source)
}

func (s *sim) check(desc string, ok bool) {
	s.t.Helper()
	if !ok {
		s.t.Errorf("%v: not so: %s", s.now, desc)
	}
	if s.failure != "" {
		s.t.Error(s.failure)
	}
}

// The nodes of a new cluster have empty caches, so they are not fenced.
func TestNewClusterIsNotFenced(t *testing.T) {
	s := newSim(t, 1, 2)
	s.check("no fence at the first start", !s.nodes[0].machine.fenced && !s.nodes[1].machine.fenced)
	s.run(3 * time.Second)
	s.check("nor when they have met", s.nodes[0].log.stats.Fences.Load() == 0)
}

// After the whole cluster restarts, nodes are fenced until they have compared positions and caught up
// with the most advanced one.
func TestWholeClusterStarts(t *testing.T) {
	s := newFaultFreeSim(t, 3)
	s.crashNodes(2)
	p := s.mustPurge(0)
	s.run(s.now + time.Second)
	s.check("the other has it", s.hasEntry(1, p))
	s.crashNodes(0, 1)
	s.run(s.now + time.Second)
	s.startNodes(0, 1, 2)
	s.check("all are fenced", s.allFenced(0, 1, 2))
	for range 100 {
		s.run(s.now + 100*time.Millisecond)
		s.check("who has not got it is fenced", s.hasEntry(2, p) || s.allFenced(2))
	}
	s.check("all serve and have it", !s.allFenced(0) && !s.allFenced(1) && !s.allFenced(2) && s.hasEntry(2, p))
	s.check("nothing was emptied", s.nodes[2].log.stats.Adopted.Load() == 0)
}

// A node that reaches no peer at startup stays fenced until a peer connects or an operator releases it.
func TestSeedsUnreachable(t *testing.T) {
	s := newFaultFreeSim(t, 2)
	s.mustPurge(0)
	s.run(s.now + time.Second)
	s.crashNodes(0, 1)
	s.run(s.now + time.Second)
	s.startNodes(0)
	s.run(s.now + 5*time.Minute)
	s.check("fenced", s.allFenced(0))
	s.startNodes(1)
	s.run(s.now + 3*time.Second)
	s.check("the first peer lifts both fences", !s.allFenced(0) && !s.allFenced(1))
	s.crashNodes(0, 1)
	s.startNodes(0)
	s.run(s.now + time.Minute)
	s.check("fenced", s.allFenced(0))
	s.step(s.nodes[0], event{kind: evReleaseFence})
	s.check("released, with all that it has", !s.allFenced(0) && s.nodes[0].log.stats.Adopted.Load() == 0)
}

// A standalone node is not fenced at startup, unless it remembers other members.
func TestStandaloneNode(t *testing.T) {
	s := newSim(t, 1, 1)
	s.standalone = true
	s.mustPurge(0)
	s.crashNodes(0)
	s.startNodes(0)
	s.check("not fenced", !s.allFenced(0))
	s = newSim(t, 1, 2)
	s.standalone = true
	s.run(3 * time.Second)
	s.crashNodes(0, 1)
	s.startNodes(0)
	s.check("it remembers another", s.allFenced(0))
}

// If one of two nodes is dead, the other keeps serving and does not report the purge as applied on the
// dead one.
func TestOneOfTwoDead(t *testing.T) {
	s := newFaultFreeSim(t, 2)
	s.crashNodes(1)
	s.run(s.now + 5*time.Second)
	p := s.mustPurge(0)
	s.run(s.now + time.Minute)
	s.check("the living one serves", !s.allFenced(0))
	s.check("the dead one is unreachable", s.reportedState(0, 1, p) == Unreachable)
	s.startNodes(1)
	s.check("fenced at its start", s.allFenced(1))
	s.run(s.now + 4*time.Second)
	s.check("caught up", !s.allFenced(1) && s.reportedState(0, 1, p) == Applied)
}

// A partitioned node keeps serving, and receipts list it as unreachable. When the partition heals, it
// is fenced and catches up.
func TestPartitionAndHeal(t *testing.T) {
	s := newFaultFreeSim(t, 3)
	s.partition(2)
	s.run(s.now + 40*time.Second)
	p := s.mustPurge(0)
	s.run(s.now + 20*time.Second)
	s.check("the cut off one serves", !s.allFenced(2))
	s.check("it is unreachable, the other has it", s.reportedState(0, 2, p) == Unreachable && s.reportedState(0, 1, p) == Applied && s.reportedState(1, 2, p) == Unreachable)
	before := s.nodes[2].log.stats.Fences.Load()
	s.partition()
	for range 50 {
		s.run(s.now + 100*time.Millisecond)
	}
	s.check("it was fenced and has caught up", s.nodes[2].log.stats.Fences.Load() == before+1 && !s.allFenced(2))
	for by := range 2 {
		s.check("any node says so", s.reportedState(by, 2, p) == Applied)
	}
}

// Purges do not wait for a node that was declared gone. If it returns, it stays fenced until the
// declaration is withdrawn.
func TestNodeDeclaredGone(t *testing.T) {
	s := newFaultFreeSim(t, 2)
	s.crashNodes(1)
	s.run(s.now + 4*time.Second)
	p := s.mustPurge(0)
	s.declareGone(s.nodes[1].name)
	s.check("gone", s.reportedState(0, 1, p) == Gone)
	s.startNodes(1)
	s.run(s.now + 200*time.Millisecond)
	s.check("fenced", s.allFenced(1))
	s.run(s.now + 4*time.Second)
	s.check("fenced though it has caught up", s.allFenced(1) && s.hasEntry(1, p))
	s.declareGone("")
	s.run(s.now + time.Second)
	s.check("taken back", !s.allFenced(1))
}

// If peers have trimmed the entries that a node missed, the node purges its whole cache and adopts
// their position.
func TestCatchUpAfterLogsAreTrimmed(t *testing.T) {
	s := newFaultFreeSim(t, 2)
	s.fetch(s.nodes[1])
	s.run(s.now + time.Second)
	s.crashNodes(1)
	s.run(s.now + 4*time.Second)
	for range 60 {
		s.mustPurge(0)
		s.nodes[0].cache.sweep()
		s.nodes[0].log.recordSweepProgress()
	}
	n := s.nodes[0]
	s.check("the log has left the first behind", n.log.trimmedUpTo(n.machine.ownLog) > 3)
	s.startNodes(1)
	s.run(s.now + 8*time.Second)
	last := s.purges[len(s.purges)-1]
	s.check("it has adopted the position", s.nodes[1].log.stats.Adopted.Load() == 1 && s.hasEntry(1, last) && !s.allFenced(1))
	for _, o := range s.nodes[1].disk.objects {
		s.check("nothing stored is used", !s.nodes[1].cache.isUnpurged(o))
	}
	s.check("that is nobody else's business", s.nodes[0].cache.purgeAllOrder == 0)
	// The adopted position survives a restart.
	s.crashNodes(1)
	s.startNodes(1)
	s.run(s.now + 4*time.Second)
	s.check("adopted once", s.nodes[1].log.stats.Adopted.Load() == 0 && !s.allFenced(1) && s.hasEntry(1, last))
}

// A wiped node starts a new log: peers accept its purges, and it catches up with the earlier ones.
func TestWipedNode(t *testing.T) {
	s := newFaultFreeSim(t, 3)
	for range 3 {
		s.mustPurge(0)
	}
	s.run(s.now + time.Second)
	s.crashNodes(0)
	s.nodes[0].fsys = newMemFS(7)
	s.startNodes(0)
	s.run(s.now + 4*time.Second)
	p := s.mustPurge(0)
	s.run(s.now + time.Second)
	s.check("its first purge after it is known to all", p.source.Number == 1 && s.hasEntry(1, p) && s.hasEntry(2, p))
	s.check("it has those of before", s.hasEntry(0, s.purges[2]) && !s.allFenced(0))
}

// A wiped node reports receipts while a partitioned node still serves purged content. It must learn of
// that node from its peers, or it would report convergence too early.
func TestNewNodeLearnsOfAbsentMembers(t *testing.T) {
	for _, hidden := range []bool{false, true} {
		s := newFaultFreeSim(t, 3)
		away, lost := s.nodes[2], s.nodes[1]
		for range 50 {
			s.fetch(away)
		}
		s.run(s.now + time.Second)
		s.partition(2)
		s.run(s.now + 4*time.Second)
		s.crashNodes(1)
		lost.fsys, s.hideAbsentMembers = newMemFS(7), hidden
		s.startNodes(1)
		for range simURLs * 3 {
			s.mustPurge(1)
			s.checkReceipts(lost)
		}
		s.run(s.now + 5*time.Second)
		s.checkReceipts(lost)
		if (s.failure != "") != hidden {
			t.Errorf("told of it: %v, and what comes of it is %q", !hidden, s.failure)
		}
	}
}

// A catch-up target survives a restart: a node that has reported being fenced up to a purge stays
// fenced.
func TestGoalOutlivesRestart(t *testing.T) {
	s := newFaultFreeSim(t, 3)
	s.partition(2)
	s.run(s.now + 5*time.Second)
	p := s.mustPurge(0)
	s.run(s.now + time.Second)
	n := s.nodes[2]
	// Deliver only the position, not the entry.
	n.machine.receive(s.nodes[0].name, &message{kind: kindPosition, position: positionMessage{ownLog: p.source.Log, isFullPosition: true, logs: []logPosition{{log: p.source.Log, number: p.source.Number}}}})
	n.machine.fence("a test")
	for _, a := range n.machine.actions {
		s.perform(n, a)
	}
	s.run(s.now + time.Second)
	s.check("the goal is durable", n.machine.logs[p.source.Log].durableCatchUpTarget == p.source.Number)
	s.crashNodes(2)
	s.startNodes(2)
	s.run(s.now + 30*time.Second)
	s.check("fenced still, with nobody there", s.allFenced(2) && n.machine.logs[p.source.Log].catchUpTarget == p.source.Number)
	s.run(s.now + time.Minute)
	s.check("what nobody has is given up, and all is emptied", n.log.stats.Adopted.Load() == 1 && s.hasEntry(2, p))
	s.check("but the fence of the start stays", s.allFenced(2))
}

// With 50 nodes, a 20 ms delay and 1% packet loss, 99% of purges are applied everywhere within 300 ms
// of virtual time.
func TestLatency(t *testing.T) {
	if testing.Short() {
		t.Skip("a long simulation")
	}
	nodes, count := 50, 60
	s := newSim(t, 3, nodes)
	s.delay, s.jitter, s.streamLoss, s.gossipLoss, s.dropRate = 20*time.Millisecond, 0, 0.01, 0.01, 0
	s.run(4 * time.Second)
	for range count {
		s.purge(s.nodes[s.rng.IntN(nodes)])
		s.run(s.now + 40*time.Millisecond)
	}
	s.run(s.now + 3*time.Second)
	var took []time.Duration
	for _, p := range s.purges {
		last := p.simTime
		for _, n := range s.nodes {
			at, ok := p.appliedAt[n.name]
			if !ok {
				t.Fatalf("%s has not got %v", n.name, p.source)
			}
			last = max(last, at)
		}
		took = append(took, last-p.simTime)
	}
	slices.Sort(took)
	if len(took) != count {
		t.Fatalf("%d purges", len(took))
	}
	p99 := took[len(took)*99/100]
	t.Logf("half within %v, 99 of 100 within %v", took[len(took)/2], p99)
	if p99 > 300*time.Millisecond {
		t.Errorf("99 of 100 purges are everywhere after %v", p99)
	}
	for _, n := range s.nodes {
		if n.log.stats.Fences.Load() != 0 {
			t.Errorf("%s was fenced", n.name)
		}
	}
	half, all := s.nodes[0].machine.convergenceTimes.quantile(0.5), s.nodes[0].machine.convergenceTimes.quantile(0.99)
	t.Logf("as the first node sees it: %v, %v", half, all)
}

// The same seed produces the same scenario.
func TestSimulationIsDeterministic(t *testing.T) {
	for seed := range uint64(3) {
		a, b := runScenario(t, seed), runScenario(t, seed)
		if a.seq != b.seq || a.now != b.now || len(a.purges) != len(b.purges) || a.listedNodeCount != b.listedNodeCount {
			t.Errorf("seed %d: %d events and %d", seed, a.seq, b.seq)
		}
	}
}

// checkReceipts relies on this: a node cannot confirm a purge that its restart would undo.
func TestNoReceiptBeforeEntryIsDurable(t *testing.T) {
	s := newFaultFreeSim(t, 2)
	n := s.nodes[1]
	n.fsys.fault = func(op, _ string) error {
		if op == "sync" {
			return syscall.EIO
		}
		return nil
	}
	p := s.mustPurge(0)
	id := s.nodes[0].log.List(ID{}, 1)[0].ID
	for range 1000 {
		s.run(s.now + time.Millisecond)
		_, found := n.log.Receipt(id)
		s.check("there is no receipt before the sync", !found)
	}
	s.check("the purge was applied meanwhile", p.appliedAt[n.name] > 0)
	n.fsys.fault = nil
	s.run(s.now + 4*time.Second)
	_, found := n.log.Receipt(id)
	s.check("there is a receipt after the sync", found)
}
