package purge

import (
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"edgecdn/internal/testlevel"
	"edgecdn/internal/testseed"
)

// oracle tracks which stored versions of each URL must be purged, which may be purged, and which must
// be kept.
type oracle struct {
	lastVersion    int
	urlByVersion   map[int]string // the URL of each version
	mustBeGone     map[int]bool   // an acknowledged purge followed the version
	mayBeGone      map[int]bool   // any purge followed the version, acknowledged or not
	storedVersions []int
}

func newOracle() *oracle {
	return &oracle{urlByVersion: map[int]string{}, mustBeGone: map[int]bool{}, mayBeGone: map[int]bool{}}
}

func (o *oracle) store(c *fakeCache, url string) {
	o.lastVersion++
	o.urlByVersion[o.lastVersion] = url
	o.storedVersions = append(o.storedVersions, o.lastVersion)
	c.store(url, o.lastVersion)
}

func (o *oracle) recordPurge(url string, acknowledged bool) {
	for _, v := range o.storedVersions {
		if o.urlByVersion[v] == url {
			o.mayBeGone[v] = true
			o.mustBeGone[v] = o.mustBeGone[v] || acknowledged
		}
	}
}

// check compares the versions that c would serve with the oracle.
func (o *oracle) check(t *testing.T, c *fakeCache) {
	t.Helper()
	for _, v := range o.storedVersions {
		served := slices.Contains(c.servedVersions(o.urlByVersion[v]), v)
		if served && o.mustBeGone[v] {
			t.Errorf("version %d of %s is served, and its purge was acknowledged", v, o.urlByVersion[v])
		}
		if !served && !o.mayBeGone[v] && !c.disk.lostVersions[v] {
			t.Errorf("version %d of %s is gone, and no purge came after it", v, o.urlByVersion[v])
		}
	}
}

// runRandomOps performs a random sequence of stores, purges and sweeps on a node.
func runRandomOps(n *testNode, o *oracle, rng *rand.Rand, steps int) {
	for range steps {
		url := urlOf(rng.IntN(8))
		switch k := rng.IntN(20); {
		case k < 8:
			o.store(n.cache, url)
		case k < 19:
			_, err := n.purgeURL(url)
			o.recordPurge(url, err == nil)
		default:
			n.cache.sweep()
			n.recordSweepProgress()
		}
	}
}

// TestKillAtEveryCall kills a process at each of its file system calls in turn, with and without a
// power cut. No acknowledged purge may be lost, and no purge may remove a response that was stored
// after it.
func TestKillAtEveryCall(t *testing.T) { killAtEveryCall(t, testseed.For(t)) }

// With this seed, a process starts without having written the head, so the next has the same boot number.
func TestKillBeforeTheHeadIsWritten(t *testing.T) { killAtEveryCall(t, 15668159032003809534) }

func killAtEveryCall(t *testing.T, seed uint64) {
	for _, power := range []bool{false, true} {
		for dieAt := 1; ; dieAt++ {
			rng := rand.New(rand.NewPCG(seed, 0))
			disk, o := &fakeStore{}, newOracle()
			first := newMemFS(seed)
			n := startNode(t, smallTuning(first), disk)
			runRandomOps(n, o, rng, 40)
			n.stop()
			// The second process crashes. The third and fourth are checked.
			second := first.restart(power)
			second.crashAtOp = dieAt
			died := false
			if n, err := tryStartNode(smallTuning(second), disk); err == nil {
				runRandomOps(n, o, rng, 60)
				n.stop()
			} else {
				died = true
			}
			died = died || second.isDead()
			third := second.restart(power)
			n = startNode(t, smallTuning(third), disk)
			if lost := n.Stats().Lost.Load(); lost != 0 {
				t.Errorf("the log was lost: %s", n.logOutput)
			}
			o.check(t, n.cache)
			runRandomOps(n, o, rng, 20)
			n.stop()
			n = startNode(t, smallTuning(third.restart(power)), disk)
			o.check(t, n.cache)
			n.stop()
			if t.Failed() {
				t.Fatalf("killed at call %d, power cut %v", dieAt, power)
			}
			if !died {
				t.Logf("power cut %v: %d places to die at", power, dieAt-1)
				break
			}
		}
	}
}

func (m *memFS) isDead() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.crashed
}

// TestModel runs random purges, stores, sweeps, I/O errors, restarts, kills and power cuts against one
// log.
func TestModel(t *testing.T) {
	logs := 2
	if testlevel.Full() {
		logs = 60
	}
	seed := testseed.For(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	for range logs {
		modelOneLog(t, rng)
	}
}

func modelOneLog(t *testing.T, rng *rand.Rand) {
	fsys, disk, o := newMemFS(rng.Uint64()), &fakeStore{}, newOracle()
	for round := range 50 {
		n := startNode(t, smallTuning(fsys), disk)
		if n.Stats().Lost.Load() != 0 {
			t.Fatalf("round %d: the log was lost: %s", round, n.logOutput)
		}
		o.check(t, n.cache)
		if t.Failed() {
			t.Fatalf("round %d", round)
		}
		runRandomOps(n, o, rng, rng.IntN(30))
		if rng.IntN(3) == 0 {
			fsys.injectFault(randomFault(rng))
			runRandomOps(n, o, rng, rng.IntN(20))
			if rng.IntN(2) == 0 { // otherwise the process ends with the fault still active
				fsys.injectFault(nil)
				runRandomOps(n, o, rng, rng.IntN(20))
			}
		}
		if rng.IntN(3) > 0 {
			fsys.dieAfter(rng.IntN(40) + 1)
			runRandomOps(n, o, rng, 20)
		}
		power := rng.IntN(2) == 0
		if rng.IntN(2) == 0 {
			n.stop()
		}
		next := fsys.restart(power)
		n.stop()
		fsys = next
	}
}

func randomFault(rng *rand.Rand) func(op, path string) error {
	rng = rand.New(rand.NewPCG(rng.Uint64(), 2)) // a separate generator, because Run's goroutine uses it
	bad := map[string]bool{}
	for _, op := range []string{"write", "sync", "create", "syncdir", "truncate", "remove"} {
		bad[op] = rng.IntN(2) == 0
	}
	often := 1 + rng.IntN(3)
	errno := []error{syscall.ENOSPC, syscall.EIO}[rng.IntN(2)]
	return func(op, _ string) error {
		if bad[op] && rng.IntN(often) == 0 {
			return errno
		}
		return nil
	}
}

func (m *memFS) dieAfter(after int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.crashAtOp = m.mutatingCalls + after
}
