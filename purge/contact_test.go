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

// newSimWithCutOffNode replaces node 1 with an empty one that reaches no peer, and fills its cache.
func newSimWithCutOffNode(t *testing.T) (*sim, *simNode) {
	s := newFaultFreeSim(t, 2)
	s.partition(1)
	s.wipe(1)
	n := s.nodes[1]
	for url := range simURLs {
		s.contentClock++
		n.store(simObject{url: url, order: n.cache.order, fetchedAt: s.contentClock})
	}
	return s, n
}

// A new node that finds its peers only after weeks has missed purges that they no longer list.
func TestLongSearchForFirstPeerPurgesCache(t *testing.T) {
	for name, wait := range map[string]func(*sim){
		"running": func(s *sim) { s.advanceDays(32) },
		"stopped": func(s *sim) {
			s.crashNodes(1)
			s.advanceDays(32)
			s.startNodes(1)
		},
		"restarted often": func(s *sim) {
			for range 4 {
				s.advanceDays(8)
				s.crashNodes(1)
				s.startNodes(1)
			}
		},
		"its seeds are removed too late": func(s *sim) {
			s.advanceDays(32)
			s.nodes[1].discoveringPeers = false
			s.runChecked(2 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, n := newSimWithCutOffNode(t)
			missed := s.mustPurge(0)
			s.handOver(0) // retires the log
			wait(s)
			s.partition()
			s.runChecked(4 * time.Second)
			s.recordPurgeGuarantee(n.name, missed)
			s.runChecked(time.Second)
			s.check("it has purged its cache once", len(n.fullPurges) == 1)
			s.check("all serve", s.noneFenced())
		})
	}
}

// Adding a second node must not empty the only warm cache.
func TestNodeKeepsCacheWhenItMeetsFirstPeer(t *testing.T) {
	for name, wait := range map[string]func(*sim){
		"after a short search": func(s *sim) { s.advanceDays(14) },
		"it was its own seed": func(s *sim) {
			s.nodes[1].discoveringPeers = false
			s.advanceDays(32)
		},
		"it was its own seed, and restarts with others": func(s *sim) {
			s.nodes[1].discoveringPeers = false
			s.advanceDays(32)
			s.crashNodes(1)
			s.startNodes(1)
		},
		"it was its own seed, and was restarted at once": func(s *sim) {
			s.handOver(1)
			s.nodes[1].discoveringPeers = false
			s.advanceDays(32)
		},
		"its seeds were removed": func(s *sim) {
			s.standalone = true
			s.handOver(1)
			s.advanceDays(32)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, n := newSimWithCutOffNode(t)
			wait(s)
			s.wipe(0)
			s.partition()
			s.runChecked(4 * time.Second)
			s.check("they have met", n.machine.comparedWithAny)
			s.check("it keeps its cache", len(n.fullPurges) == 0)
			s.check("all serve", s.noneFenced())
		})
	}
}

// A search is no contact, so it does not prove that the node once applied an old purge.
func TestSearchingNodeFetchesOldPurges(t *testing.T) {
	s, n := newSimWithCutOffNode(t)
	n.discoveringPeers = false
	missed := s.mustPurge(0)
	s.advanceDays(32)
	for range 2 {
		s.handOver(1)
		s.runChecked(2 * time.Second)
	}
	s.partition()
	s.runChecked(4 * time.Second)
	s.check("it has applied the purge", missed.appliedAt[n.name] > 0)
}

func TestHeadTrailers(t *testing.T) {
	slot := make([]byte, headSlotBytes) // keeps the trailers of earlier writes
	for i, want := range []head{{sweptOrder: 7, searchBegan: 9}, {sweptOrder: 8}, {searchBegan: 10}, {}} {
		want.writeCount = uint64(i)
		want.checkpoints = make([]checkpoint, activeLogsMax)
		copy(slot, want.encode())
		got, err := decodeHead(slot)
		if err != nil || got.sweptOrder != want.sweptOrder || got.searchBegan != want.searchBegan {
			t.Errorf("trailers are %d and %d (%v), want %d and %d", got.sweptOrder, got.searchBegan, err, want.sweptOrder, want.searchBegan)
		}
	}
}

// Age alone does not confirm a purge that was on a cut-off node for weeks.
func TestOldReceiptIsNoProofAfterIsolation(t *testing.T) {
	s := newWarmSim(t, 3)
	s.partition(0)
	s.runChecked(4 * time.Second)
	lost := s.mustPurge(0)
	s.handOver(0) // retires the log
	s.advanceDays(26)
	s.partition()
	s.runChecked(4 * time.Second)
	s.check("the peers lack it", !s.hasEntry(1, lost))
	s.check("the receipt says so", s.reportedState(0, 1, lost) == Pending)
	s.advanceDays(20)
	s.check("also after its log is evicted", s.reportedState(0, 1, lost) == Pending)
}

// Nor does it confirm one that has only just arrived.
func TestOldReceiptIsNoProofAfterLateArrival(t *testing.T) {
	s := newWarmSim(t, 3)
	s.partition(0)
	s.runChecked(4 * time.Second)
	late := s.mustPurge(0)
	s.handOver(0)
	s.advanceDays(22)
	s.partition()
	s.runChecked(4 * time.Second)
	s.advanceDays(4)
	s.check("a peer that has confirmed it is listed", s.reportedState(1, 2, late) == Applied)
	delete(s.nodes[1].machine.peers[s.nodes[2].name].logs, late.source.Log)
	s.check("without its confirmation, it is pending", s.reportedState(1, 2, late) == Pending)
	s.advanceDays(20)
	s.check("it stays confirmed after its log is evicted", s.reportedState(0, 1, late) == Applied)
}
