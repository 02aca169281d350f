package purge

// sim_turnover_test.go simulates machines that are lost, retired, declared gone, replaced and brought back.
//
// A node that a receipt lists as applied or fenced must never serve the purged content. Nor may a node that
// had left or was gone, with the manual's exceptions: a wait has ended through edge nodes gone or release, or
// because an empty disk took the place of a member; or such a disk hides a member from the receipt.

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"edgecdn/internal/testseed"
)

type simTurnover struct {
	*sim
	promises  map[simPromise]int // the node serves nothing of the URL from before this sim.contentClock time
	emptyDisk map[string]bool    // nodes that have not synced since they got an empty disk
	// lostMembers holds, for each node in emptyDisk, the members that its lost disks knew.
	lostMembers map[string][]string
	// forked is set from an exception until all nodes have met. Groups may not know of each other meanwhile.
	forked bool
	counts map[string]int
}

// simPromise is a purge that converged without a node.
type simPromise struct {
	node  string
	purge *simPurge
}

func newTurnover(s *sim) *simTurnover {
	s.stopCleanly() // starts the gossip about departures
	s.turnover = &simTurnover{
		sim: s, promises: map[simPromise]int{}, emptyDisk: map[string]bool{}, counts: map[string]int{},
		lostMembers: map[string][]string{},
	}
	return s.turnover
}

func (n *simNode) waitsForPeers() bool { return !n.machine.synced && n.machine.syncTargets == nil }

func (s *simTurnover) promise(by *simNode, node string, p *simPurge, before int) {
	key := simPromise{node, p}
	if s.forked || s.promises[key] >= before {
		return
	}
	if s.emptyDiskHidesMember(by, p) {
		s.counts["checks with a hidden member"]++
		return
	}
	s.promises[key] = before
	s.counts["promises for absent nodes"]++
}

// emptyDiskHidesMember reports whether a receipt omits a member that a lost disk would have named, and that
// lacks the purge. That member can lift the fence of a node that returns to it.
func (s *simTurnover) emptyDiskHidesMember(by *simNode, p *simPurge) bool {
	isHidden := func(name string) bool {
		return !by.members[name] && !s.byName[name].machine.isAppliedOrInFlight(p.source)
	}
	for replaced, members := range s.lostMembers {
		if (replaced == by.name || by.reachable[replaced]) && slices.ContainsFunc(members, isHidden) {
			return true
		}
	}
	return false
}

// excuse gives up the purges that n does not know.
func (s *simTurnover) excuse(n *simNode) {
	s.forked = true
	maps.DeleteFunc(s.promises, func(p simPromise, _ int) bool {
		t := n.machine.logs[p.purge.source.Log]
		return t == nil || t.highestKnownNumber < p.purge.source.Number
	})
}

// judgeEndOfWait follows each event of a node that was waiting for its peers.
func (s *simTurnover) judgeEndOfWait(n *simNode) {
	if n.waitsForPeers() || n.machine.comparedWithSynced {
		return
	}
	gone, metEmptyDisk, metMember := 0, s.emptyDisk[n.name], false
	for _, p := range n.machine.peers {
		if p.Gone {
			gone++
		} else if p.positionsCompared {
			metMember = true
			metEmptyDisk = metEmptyDisk || s.emptyDisk[p.Name]
		}
	}
	last := gone == len(n.machine.peers)
	if last {
		s.counts["starts as the last node"]++
	}
	if last || (metMember && (gone > 0 || metEmptyDisk)) {
		s.excuse(n)
	}
}

// setGone is edge nodes gone or in. The first needs a node that is not reachable, the second one that is.
func (s *simTurnover) setGone(at, n *simNode, gone bool) {
	running := at == n || at.reachable[n.name]
	if !at.members[n.name] || running == gone || s.isGone(at, n) == gone {
		return
	}
	s.contentClock++
	at.verdicts[n.name] = simVerdict{s.contentClock, gone}
	s.counts[map[bool]string{true: "gone", false: "in"}[gone]]++
	s.spreadDepartures()
	s.updateMembers(at)
}

func (s *simTurnover) release(n *simNode) {
	if n.machine.fenced && !s.isGone(n, n) {
		s.counts["release"]++
		s.excuse(n)
		s.step(n, event{kind: evReleaseFence})
	}
}

// replace starts an empty machine under the name of a stopped node.
func (s *simTurnover) replace(n *simNode) {
	s.counts["replacements"]++
	s.lostMembers[n.name] = slices.AppendSeq(s.lostMembers[n.name], maps.Keys(n.members))
	n.fsys, s.emptyDisk[n.name] = newMemFS(s.rng.Uint64()), true
	maps.DeleteFunc(s.promises, func(p simPromise, _ int) bool { return p.node == n.name })
	s.start(n)
}

// shrinkTo retires all other nodes, and reboots the last.
func (s *simTurnover) shrinkTo(last *simNode, declareGone bool) {
	for i, n := range s.nodes {
		if n != last && n.up {
			s.stopCleanly(i)
		}
		if declareGone {
			s.setGone(last, n, true)
		}
	}
	s.stopCleanly(slices.Index(s.nodes, last))
	if s.rng.IntN(2) == 0 {
		s.start(last)
	}
}

// endSearch imitates the cluster for a node that is its own only seed, which stops looking soonest.
func (s *simTurnover) endSearch(n *simNode) {
	expectsPeers := len(n.members) == 1 || slices.ContainsFunc(s.nodes, func(other *simNode) bool {
		d := n.departures[other.name]
		return other != n && n.members[other.name] && !s.isGone(n, other) && (!d.left || d.unconfirmed)
	})
	if !n.up || !n.discoveringPeers || expectsPeers {
		return
	}
	n.discoveringPeers = false
	s.updateMembers(n)
	allGone := !slices.ContainsFunc(s.nodes, func(other *simNode) bool { return (other == n) == s.isGone(n, other) })
	if allGone && n.waitsForPeers() && s.failure == "" {
		s.failure = fmt.Sprintf("%v: %s waits for peers, although all are gone", s.now, n.name)
	}
}

func (s *simTurnover) checkPromises() {
	whole := true
	for _, n := range s.nodes {
		s.endSearch(n)
		var purgedAt [simURLs]int
		for p, before := range s.promises {
			if p.node == n.name {
				purgedAt[p.purge.url] = max(purgedAt[p.purge.url], before)
			}
		}
		s.checkNotServed(n, &purgedAt, "the purge converged in its absence")
		if n.machine.synced {
			delete(s.emptyDisk, n.name)
			delete(s.lostMembers, n.name)
		}
		whole = whole && n.machine.isCaughtUp() && !slices.ContainsFunc(s.nodes, func(other *simNode) bool {
			p := n.machine.peers[other.name]
			return other != n && (!s.connected(n, other) || p == nil || !p.positionsCompared)
		})
	}
	s.forked = s.forked && !whole
}

// randomStep takes one step. Only an operator who takes risks uses gone and release.
func (s *simTurnover) randomStep(takesRisks bool) {
	i := s.rng.IntN(len(s.nodes))
	n, other := s.nodes[i], s.nodes[s.rng.IntN(len(s.nodes))]
	switch k := s.rng.IntN(300); {
	case k < 14 && !n.up:
		s.start(n)
	case k < 17 && !n.up:
		s.replace(n)
	case k == 17 && !n.up && len(s.nodes) < 4:
		s.replace(s.addNode()) // under a new name
	case k < 18:
	case k < 20:
		s.partition(i)
	case k < 24:
		s.partition()
	case !n.up:
	case k < 27:
		s.stopCleanly(i)
	case k < 29 && other != n && other.up:
		s.stopCleanly(i, slices.Index(s.nodes, other))
	case k < 29:
	case k < 30:
		s.crash(n, true)
	case k < 31:
		s.handOver(i)
	case k < 33:
		s.breakDisk(n)
	case k < 35:
		s.shrinkTo(n, takesRisks)
	case k < 40 && takesRisks:
		s.setGone(n, other, true)
	case k < 41 && takesRisks:
		s.release(n)
	case k < 70:
		s.setGone(n, other, false)
	case k < 110:
		if other != n && other.machine.fenced && s.connected(n, other) {
			s.counts["purges during a fence"]++
		}
		s.purge(n)
	case k < 220:
		s.fetch(n)
	}
	s.checkReceipts(n)
	s.checkPromises()
}

// logChanges logs the nodes whose state differs from the logged one.
func (s *simTurnover) logChanges(logged map[string]string) {
	for _, n := range s.nodes {
		state := "down"
		if m := n.machine; n.up {
			state = fmt.Sprintf("start %d, empty %v, fenced %v, synced %v, reaches %v, left %v, gone %v",
				n.startCount, s.emptyDisk[n.name], m.fenced, m.synced, n.reachable, n.departures, n.verdicts)
		}
		if state != logged[n.name] {
			logged[n.name] = state
			s.t.Logf("%v, at %d, forked %v: %s: %s", s.now, s.contentClock, s.forked, n.name, state)
		}
	}
}

func runTurnover(t *testing.T, seed uint64) *simTurnover {
	s := newTurnover(newSim(t, seed, 2+int(seed%3)))
	s.run(5 * time.Second)
	logged := map[string]string{}
	for s.now < 90*time.Second && s.failure == "" {
		s.run(s.now + time.Duration(s.rng.IntN(120))*time.Millisecond)
		s.randomStep(seed%2 == 0)
		if testseed.Replaying() {
			s.logChanges(logged)
		}
	}
	for _, n := range s.nodes {
		clear(n.verdicts)
	}
	s.healAndCheck()
	s.checkPromises()
	return s
}

func TestSimulationOfTurnover(t *testing.T) {
	fixed := uint64(30)
	if testing.Short() {
		fixed = 10
	}
	first, seeds := testseed.Range(t, 1, fixed)
	simulateTurnover(t, first, seeds)
}

// In this seed, a peer is replaced unnoticed, and the replacement learns of members that no receipt lists.
func TestTurnoverWithUnnoticedReplacement(t *testing.T) {
	simulateTurnover(t, 216556067646228, 1)
}

// In this seed, a returning node reaches only an empty disk, which cannot name the member that was added.
func TestTurnoverWithHiddenMember(t *testing.T) {
	simulateTurnover(t, 235358104326121, 1)
}

// A node that was away learns of a new member from any peer that has kept its disk. Without one its receipts
// omit that member, which still gets the purge when they meet.
func TestReceiptOmitsNewMemberOnlyAfterDiskLoss(t *testing.T) {
	for _, diskLost := range []bool{false, true} {
		s := newTurnover(newWarmSim(t, 3))
		s.stopCleanly(0, 2)
		added := s.addNode()
		s.replace(added)
		s.startNodes(0)
		s.settle()
		s.stopCleanly(1)
		s.crashNodes(0, 3)
		if diskLost {
			s.replace(s.nodes[1])
			s.settle()
			s.crashNodes(1)
		}
		s.startNodes(1, 2)
		s.settle()
		p := s.mustPurge(2)
		s.settle()
		converged, hidden := s.convergedReceiptCount > 0, s.counts["checks with a hidden member"] > 0
		if converged != diskLost || hidden != diskLost {
			t.Errorf("disk lost %v: converged is %v and hidden is %v, want both %[1]v", diskLost, converged, hidden)
		}
		s.crashNodes(1, 2)
		s.startNodes(0, 3)
		s.settle()
		s.startNodes(1, 2)
		s.settle()
		s.check("the new member has the purge once all have met", added.machine.isAppliedOrInFlight(p.source))
	}
}

// settle runs until the nodes have noticed a change, and checks receipts and promises meanwhile.
func (s *simTurnover) settle() {
	for range 50 {
		s.runChecked(100 * time.Millisecond)
		s.checkPromises()
	}
}

func simulateTurnover(t *testing.T, first, seeds uint64) {
	counts := map[string]int{
		"gone": 0, "in": 0, "release": 0, "replacements": 0,
		"starts as the last node": 0, "purges during a fence": 0, "promises for absent nodes": 0,
	}
	for seed := first; seed < first+seeds; seed++ {
		s := runTurnover(t, seed)
		if s.failure != "" {
			t.Errorf("EDGE_SEED=%d: %s", seed, s.failure)
		}
		for what, n := range s.counts {
			counts[what] += n
		}
	}
	t.Logf("%d seeds from %d: %v", seeds, first, counts)
	for what, n := range counts {
		if n == 0 && seeds >= 30 {
			t.Errorf("%q never happened, want it in some seeds", what)
		}
	}
}
