package purge

import (
	"testing"
	"time"
)

func TestLastNodeUsesItsCache(t *testing.T) {
	s := newTurnover(newWarmSim(t, 2))
	last := s.nodes[0]
	s.stopCleanly(1)
	s.stopCleanly(0)
	s.start(last)
	s.wantFenceReason(0, "edge nodes gone n01")
	s.setGone(last, s.nodes[1], true)
	s.runChecked(10 * time.Second)
	s.check("it is fenced while it looks for a seed", s.allFenced(0))
	s.wantFenceReason(0, "cluster.seeds")
	s.endSearch(last)
	s.check("then it uses all that it has", s.noneFenced() && len(last.fullPurges) == 0)
}

// Node 0 has seen both others leave. They continue without it, because node 1 saw it leave earlier, and
// node 2, which saw it return, is replaced.
func TestNodeWhosePeersHaveOnlyLeftStaysFenced(t *testing.T) {
	s := newWarmSim(t, 3)
	s.stopCleanly(0)
	s.stopCleanly(1)
	s.startNodes(0)
	s.runChecked(5 * time.Second)
	s.stopCleanly(2)
	s.stopCleanly(0)
	s.nodes[2].fsys = newMemFS(7)
	s.startNodes(1, 2)
	s.runChecked(5 * time.Second)
	s.purgeAlone(1)
	s.partition(0)
	s.startNodes(0)
	s.nodes[0].discoveringPeers = false // it is its own seed
	s.runChecked(10 * time.Second)
	s.check("the fence stays", s.allFenced(0))
}

func TestNodeThatLostItsMembersStaysFenced(t *testing.T) {
	s := newWarmSim(t, 2)
	first := s.nodes[0]
	s.stopCleanly(0)
	s.purgeAlone(1)
	s.stopCleanly(1)
	s.start(first)
	delete(first.members, s.nodes[1].name)
	first.discoveringPeers = false // it is its own seed
	s.updateMembers(first)
	s.runChecked(10 * time.Second)
	s.check("the fence stays", s.allFenced(0))
	s.wantFenceReason(0, "remove cluster.seeds")
}
