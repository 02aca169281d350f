package purge

import (
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"edgecdn/internal/testseed"
)

type simImage struct {
	fsys    *memFS
	disk    simDisk
	members map[string]bool
	// These are copies of the simNode fields at the time of the snapshot.
	reported, reportedGoals, evicted map[Incarnation]uint64
}

func (m *memFS) copy() *memFS {
	dead := m.dead
	defer func() { m.dead = dead }()
	return m.restart(false)
}

func (n *simNode) snapshot() *simImage {
	disk := simDisk{n.disk.owner, slices.Clone(n.disk.objects)}
	return &simImage{n.fsys.copy(), disk, maps.Clone(n.members), maps.Clone(n.reported), maps.Clone(n.reportedGoals), maps.Clone(n.evicted)}
}

// restore restarts a node from a snapshot of its own disk or of another node's.
func (s *sim) restore(n *simNode, image *simImage) {
	if n.up {
		s.crash(n, false)
	}
	n.loseLog()
	n.restored = true
	n.fsys, n.disk = image.fsys.copy(), &simDisk{image.disk.owner, slices.Clone(image.disk.objects)}
	n.members, n.reported, n.reportedGoals, n.evicted = maps.Clone(image.members), maps.Clone(image.reported), maps.Clone(image.reportedGoals), maps.Clone(image.evicted)
	s.start(n)
}

func (s *sim) snapshotOrRestore(n *simNode) {
	switch s.rng.IntN(4) {
	case 0:
		s.images = append(s.images, n.snapshot())
	case 1:
		if len(s.images) > 0 {
			s.restore(n, s.images[s.rng.IntN(len(s.images))])
		}
	}
}

// Disks are restored and cloned in addition to the other faults, in clusters with mixed releases.
func TestSimulationWithImages(t *testing.T) {
	first, seeds := uint64(1), uint64(60)
	if os.Getenv("EDGE_TEST_SEED") != "" {
		first, seeds = testseed.For(t), 1
	}
	simulateImages(t, first, seeds)
}

func TestSoakSimulationWithImages(t *testing.T) {
	if os.Getenv("EDGE_SOAK") == "" {
		t.Skip("EDGE_SOAK is not set")
	}
	simulateImages(t, rand.Uint64()>>16, 2000)
}

func simulateImages(t *testing.T, first, seeds uint64) {
	for seed := first; seed < first+seeds; seed++ {
		if s := runScenarioWith(t, seed, fullBarrier, true); s.failure != "" {
			t.Errorf("EDGE_TEST_SEED=%d: %s", seed, s.failure)
		}
	}
}
