package purge

import (
	"maps"
	"slices"
	"testing"

	"edgecdn/internal/testseed"
)

type simSnapshot struct {
	fsys    *memFS
	disk    simDisk
	members map[string]bool
	// These are copies of the simNode fields at the time of the snapshot.
	reportedPositions, reportedCatchUpTargets, evictedLogs map[Incarnation]uint64
}

func (m *memFS) copy() *memFS {
	dead := m.crashed
	defer func() { m.crashed = dead }()
	return m.restart(false)
}

func (n *simNode) snapshot() *simSnapshot {
	disk := simDisk{n.disk.logIncarnation, slices.Clone(n.disk.objects)}
	return &simSnapshot{n.fsys.copy(), disk, maps.Clone(n.members), maps.Clone(n.reportedPositions), maps.Clone(n.reportedCatchUpTargets), maps.Clone(n.evictedLogs)}
}

// restore restarts a node from a snapshot of its own disk or of another node's.
func (s *sim) restore(n *simNode, image *simSnapshot) {
	if n.up {
		s.crash(n, false)
	}
	n.loseLog()
	n.restoredFromSnapshot = true
	n.fsys, n.disk = image.fsys.copy(), &simDisk{image.disk.logIncarnation, slices.Clone(image.disk.objects)}
	n.members, n.reportedPositions, n.reportedCatchUpTargets, n.evictedLogs = maps.Clone(image.members), maps.Clone(image.reportedPositions), maps.Clone(image.reportedCatchUpTargets), maps.Clone(image.evictedLogs)
	s.start(n)
}

func (s *sim) snapshotOrRestore(n *simNode) {
	switch s.rng.IntN(4) {
	case 0:
		s.snapshots = append(s.snapshots, n.snapshot())
	case 1:
		if len(s.snapshots) > 0 {
			s.restore(n, s.snapshots[s.rng.IntN(len(s.snapshots))])
		}
	}
}

// Disks are restored and cloned in addition to the other faults, in clusters with mixed releases.
func TestSimulationWithImages(t *testing.T) {
	if testing.Short() {
		t.Skip("a long simulation")
	}
	first, seeds := testseed.Range(t, 1, 60)
	for seed := first; seed < first+seeds; seed++ {
		if s := runScenarioWith(t, seed, fullBarrier, true); s.failure != "" {
			t.Errorf("EDGE_SEED=%d: %s", seed, s.failure)
		}
	}
}
