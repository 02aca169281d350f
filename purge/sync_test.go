package purge

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/testseed"
)

// newWarmSim returns a simulation in which every node has stored every URL.
func newWarmSim(t *testing.T, nodes int) *sim {
	s := newFaultFreeSim(t, nodes)
	for _, n := range s.nodes {
		for url := range simURLs {
			s.contentClock++
			n.store(simObject{url: url, order: n.cache.order, fetchedAt: s.contentClock})
		}
	}
	return s
}

// purgeAlone makes a purge that converges without the nodes that have left.
func (s *sim) purgeAlone(node int) *simPurge {
	s.t.Helper()
	before := s.receiptsWithLeftCount
	p := s.mustPurge(node)
	s.runChecked(time.Second)
	s.check("the purge converges without the nodes that have left", s.receiptsWithLeftCount > before)
	return p
}

// runChecked runs the simulation, and checks all receipts and caches every 10 ms.
func (s *sim) runChecked(d time.Duration) {
	for end := s.now + d; s.now < end; {
		s.run(s.now + 10*time.Millisecond)
		for _, n := range s.nodes {
			s.checkReceipts(n)
		}
	}
}

func (s *sim) noneFenced() bool {
	return !slices.ContainsFunc(s.nodes, func(n *simNode) bool { return n.up && n.machine.fenced })
}

func (s *sim) wantFenceReason(node int, parts ...string) {
	s.t.Helper()
	for _, want := range parts {
		if got := s.nodes[node].machine.describeFence(); !strings.Contains(got, want) {
			s.t.Errorf("the reason for the fence is %q, want %q in it", got, want)
		}
	}
}

// In each story, only node 0 has a converged purge when nodes 1 and 2 return.
func TestNodesThatReturnTogetherWaitForTheOneWithThePurge(t *testing.T) {
	for name, story := range map[string]func(*sim){
		"it is down": func(s *sim) {
			s.stopCleanly(1, 2)
			s.purgeAlone(0)
			s.stopCleanly(0)
			s.startNodes(1, 2)
		},
		"it is cut off": func(s *sim) {
			s.stopCleanly(1, 2)
			s.purgeAlone(0)
			s.partition(0)
			s.startNodes(1, 2)
		},
		"one returns with an empty disk": func(s *sim) {
			s.stopCleanly(1, 2)
			s.purgeAlone(0)
			s.stopCleanly(0)
			s.nodes[2].fsys = newMemFS(7)
			s.startNodes(1, 2)
		},
		"all saw each other leave": func(s *sim) {
			s.stopCleanly(0, 1, 2)
			s.startNodes(0)
			s.nodes[0].discoveringPeers = false // it is its own seed
			s.updateMembers(s.nodes[0])
			s.purgeAlone(0)
			s.stopCleanly(0)
			s.startNodes(1, 2)
		},
		"it leaves before they have caught up": func(s *sim) {
			s.stopCleanly(1, 2)
			s.purgeAlone(0)
			s.dropRate = 1
			s.startNodes(1, 2)
			s.runChecked(3 * time.Second)
			s.stopCleanly(0)
			s.dropRate = 0
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newWarmSim(t, 3)
			story(s)
			s.runChecked(20 * time.Second)
			s.check("the fence stays", s.allFenced(1))
			s.wantFenceReason(1, "only n00 has", "edge nodes gone n00")
			if s.partition(); !s.nodes[0].up {
				s.startNodes(0)
			}
			s.runChecked(5 * time.Second)
			s.check("all serve once it is back", s.noneFenced() && s.hasEntry(1, s.purges[0]) && s.hasEntry(2, s.purges[0]))
		})
	}
}

// Node 2 reaches only node 1, which was fenced when they met and has caught up since.
func TestNodeCatchesUpWithThePeerThatLiftsItsFence(t *testing.T) {
	s := newWarmSim(t, 3)
	s.stopCleanly(1, 2)
	p := s.purgeAlone(0)
	s.partition(0)
	s.startNodes(1, 2)
	s.runChecked(7 * time.Second)
	s.partition()
	s.linkEpochs[linkKey(s.nodes[0], s.nodes[2])]++ // this link never connects
	s.gossipLoss = 1
	s.runChecked(5 * time.Second)
	s.check("it has the purge from its peer, and serves", !s.nodes[2].reachable["n00"] && s.hasEntry(2, p) && s.noneFenced())
}

func TestOperatorEndsTheWaitForAMissingNode(t *testing.T) {
	for name, command := range map[string]func(*sim){
		"gone":                func(s *sim) { s.declareGone("n00") },
		"release on one node": func(s *sim) { s.step(s.nodes[1], event{kind: evReleaseFence}) },
	} {
		s := newWarmSim(t, 3)
		s.crashNodes(0, 1, 2)
		s.startNodes(1)
		s.wantFenceReason(1, "n00, n02", "edge nodes release")
		s.startNodes(2)
		s.runChecked(10 * time.Second)
		s.check("both wait", s.allFenced(1, 2))
		command(s)
		s.runChecked(2 * time.Second)
		s.check(name+" lifts both fences", s.noneFenced())
	}
}

func TestReceiptNamesTheNodesThatHaveLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &fakeCluster{nodes: map[string]*fakeMesh{"stopped": {}}, isolated: map[string]bool{"stopped": true}, left: "stopped"}
		n := startReplicator(t, h, "n", newMemFS(1))
		defer n.stop()
		r, err := n.replicator.Purge(t.Context(), urlRequest(urlOf(1)))
		if err != nil || !r.Converged || len(r.Nodes) != 1 || !slices.Equal(r.Left, []string{"stopped"}) {
			t.Errorf("%v, %+v; want convergence on one node, and the other under Left", err, r)
		}
	})
}

func TestReceiptWaitsForEarlierEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startReplicator(t, &fakeCluster{nodes: map[string]*fakeMesh{}}, "n", newMemFS(1))
		defer n.stop()
		first, second := EntryID{Incarnation{1}, 1}, EntryID{Incarnation{1}, 2}
		for _, id := range []EntryID{second, first} {
			n.replicator.enqueue(event{kind: evApplied, ids: []EntryID{id}}, 0)
			synctest.Wait()
			r := Receipt{Entry: EntryAt{EntryID: second}}
			n.replicator.addPeerStates(&r)
			if want := id == first; r.Converged != want {
				t.Errorf("after entry %d, the second has converged: %v, want %v", id.Number, r.Converged, want)
			}
		}
	})
}

func TestGoneNodeNamesTheRemedy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startReplicator(t, &fakeCluster{nodes: map[string]*fakeMesh{}, gone: "fra-2"}, "fra-2", newMemFS(1))
		defer n.stop()
		const want = "edge nodes in fra-2"
		if err := n.replicator.Release(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the release returns %v, want an error with %q", err, want)
		}
		if fenced, reason, _ := n.replicator.FenceState(); !fenced || !strings.Contains(reason, want) {
			t.Errorf("fenced: %v, because %q; want a fence with %q", fenced, reason, want)
		}
	})
}

func TestRoutineRestartsNeedNoOperator(t *testing.T) {
	s := newWarmSim(t, 4)
	s.stopCleanly(3)
	s.purgeAlone(0)
	s.stopCleanly(0, 1, 2)
	s.startNodes(0, 1, 2)
	s.runChecked(4 * time.Second)
	s.check("a joint restart does not wait for a node that was retired", s.noneFenced())
	s.crashNodes(2)
	for node := range 2 {
		s.stopCleanly(node)
		s.startNodes(node)
		s.runChecked(4 * time.Second)
		s.check("a rolling restart does not wait for a dead node", s.noneFenced())
	}
}

func TestHandoverDoesNotWaitForADeadNode(t *testing.T) {
	for _, survivors := range [][]int{{1}, {1, 2}} {
		s := newWarmSim(t, 1+len(survivors))
		s.crashNodes(0)
		s.runChecked(4 * time.Second)
		for range 2 {
			s.handOver(survivors...)
			s.check("the new processes start unfenced", s.noneFenced())
			s.runChecked(10 * time.Second)
			s.check("they stay unfenced", s.noneFenced())
		}
	}
}

func TestHandoverLiftsNoFence(t *testing.T) {
	for name, story := range map[string]func(*sim){
		"the node is fenced": func(s *sim) {
			s.startNodes(1, 2)
			s.runChecked(10 * time.Second)
			s.handOver(1, 2)
		},
		"its peer is new": func(s *sim) {
			s.nodes[2].fsys = newMemFS(7)
			s.startNodes(1, 2)
			s.runChecked(10 * time.Second)
			s.handOver(2)
		},
		"its peer loses its log in the handover": func(s *sim) {
			s.nodes[2].fsys = newMemFS(7)
			s.startProcess(s.nodes[2], true)
			s.startNodes(1)
		},
	} {
		s := newWarmSim(t, 3)
		s.stopCleanly(1, 2)
		s.purgeAlone(0)
		s.stopCleanly(0)
		story(s)
		s.runChecked(10 * time.Second)
		s.check("the fence stays if "+name, s.allFenced(1))
	}
}

// runMaintenance stops, starts and restarts groups of nodes during purges, crashes and partitions.
func runMaintenance(t *testing.T, seed uint64) *sim {
	s := newSim(t, seed, 3+int(seed%3))
	s.sharing = simSharing{rng: rand.New(rand.NewPCG(seed, 5))}
	s.run(5 * time.Second)
	some := func(up bool) (which []int) {
		for i, n := range s.nodes {
			if n.up == up && s.rng.IntN(3) > 0 {
				which = append(which, i)
			}
		}
		return which
	}
	for s.now < time.Minute && s.failure == "" {
		s.run(s.now + time.Duration(s.rng.IntN(120))*time.Millisecond)
		n := s.nodes[s.rng.IntN(len(s.nodes))]
		switch k := s.rng.IntN(200); {
		case k < 3:
			s.stopCleanly(some(true)...)
		case k < 7:
			s.startNodes(some(false)...)
		case k == 7:
			s.partition(some(true)...)
		case k < 11:
			s.partition()
		case k > 197:
			s.handOver(some(true)...)
		case !n.up:
		case k == 11:
			s.crash(n, true)
		case k < 30:
			s.purge(n)
		case k < 100:
			s.randomPeerFetch(n)
		}
		s.checkReceipts(n)
	}
	s.healAndCheck()
	return s
}

// A node has returned, and is catching up with one peer. Another has not noticed, and confirms a purge without it.
func TestPurgeWhileAnUnnoticedNodeCatchesUp(t *testing.T) {
	if s := runMaintenance(t, 491789604); s.failure != "" {
		t.Errorf("%s; want the purge to reach that node later, and no other to serve the old content", s.failure)
	}
}

func TestSimulationOfMaintenance(t *testing.T) {
	fixed := uint64(100)
	if testing.Short() {
		fixed = 20
	}
	first, seeds := testseed.Range(t, 1, fixed)
	receipts := 0
	for seed := first; seed < first+seeds; seed++ {
		s := runMaintenance(t, seed)
		if receipts += s.receiptsWithLeftCount; s.failure != "" {
			t.Errorf("EDGE_SEED=%d: %s", seed, s.failure)
		}
	}
	if receipts == 0 && seeds >= 20 {
		t.Error("no receipt converged without a node that had left, want some")
	}
}
