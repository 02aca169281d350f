package purge

import (
	"testing"
	"time"
)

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
