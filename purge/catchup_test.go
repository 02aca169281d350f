package purge

import (
	"syscall"
	"testing"
	"time"
)

func TestOnlyMissedPurgesMoveTheFence(t *testing.T) {
	s := newWarmSim(t, 3)
	s.crashNodes(0, 1, 2)
	s.startNodes(0, 1)
	s.run(s.now + 6*time.Second)
	n := s.nodes[1]
	fence := n.cache.fenceOrder
	for range 1000 { // one is nearly always in flight
		s.purge(s.nodes[0])
		s.run(s.now + 5*time.Millisecond)
		for _, n := range s.nodes[:2] {
			n.cache.sweep()
			n.log.recordSweepProgress()
		}
	}
	s.run(s.now + time.Second)
	s.check("purges in flight leave the fence where it is", s.allFenced(1) && n.cache.fenceOrder == fence)

	n.fsys.fault = func(string, string) error { return syscall.EIO }
	for range 2 {
		fence = n.cache.fenceOrder
		s.mustPurge(0)
		s.runChecked(s.cfg.fenceAfter + 300*time.Millisecond)
		s.check("each purge that stays missing moves it", n.cache.fenceOrder > fence)
	}
}

func TestOperatorLiftsNoFenceBeforeAnnouncedPurgesArrive(t *testing.T) {
	for _, command := range []string{"release", "in"} {
		s := newWarmSim(t, 3)
		n := s.nodes[1]
		if command == "in" {
			s.declareGone(n.name)
		} else {
			s.crashNodes(0, 1, 2)
			s.startNodes(0, 1)
		}
		s.run(s.now + 6*time.Second)
		n.fsys.fault = func(string, string) error { return syscall.EIO }
		s.mustPurge(0)
		s.run(s.now + 1500*time.Millisecond)
		if command == "in" {
			s.declareGone("")
		} else {
			s.step(n, event{kind: evReleaseFence})
		}
		s.check(command+" waits for the purge", s.allFenced(1))
		n.fsys.fault = nil
		s.runChecked(2 * time.Second)
		s.check(command+" then lifts the fence, and keeps the cache", !s.allFenced(1) && len(n.fullPurges) == 0)
	}
}
