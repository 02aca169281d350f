package purge

import (
	"testing"
	"time"
)

// Time with a connected peer is no isolation, even if another member is dead.
func TestRestartAfterLongContactKeepsEveryCache(t *testing.T) {
	for _, dead := range [][]int{nil, {2}} {
		s := newWarmSim(t, 3)
		s.crashNodes(dead...)
		s.advanceDays(int(s.cfg.isolationMax/day) + 4)
		s.stopCleanly(1)
		s.startNodes(1)
		restarted := s.nodes[1].machine
		s.check("the last contact is on its disk", restarted.wallMillis-restarted.lastContact < day.Milliseconds())
		s.runChecked(4 * time.Second)
		s.check("all serve", s.noneFenced())
		for _, n := range s.nodes {
			if len(n.fullPurges) > 0 {
				t.Errorf("%s purged its whole cache, want it kept: %v", n.name, n.fullPurges)
			}
		}
	}
}
