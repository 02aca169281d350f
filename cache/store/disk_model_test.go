package store

import (
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"syscall"
	"testing"

	"edgecdn/internal/testseed"
)

// modelKey models one key. history has all its versions, with 0 for no object.
type modelKey struct {
	history      []uint64
	durableIndex int // index in history; older versions must not reappear after a crash
	currentIndex int // index in history, or -1 if unknown
	// bodyFailed is set if the device failed in the current body after a successful lookup. The store drops such a
	// body, so that it cuts only one response. An error during the lookup must keep the object.
	bodyFailed bool
}

// diskModel runs random operations on a Disk, and compares the results with a model.
type diskModel struct {
	t              *testing.T
	rng            *rand.Rand
	dirs           []string
	fs             *faultFS
	d              *runningStore
	keys           []modelKey
	versionCounter uint64
	boot           uint64
	faultsInjected bool // calls may fail now
	mayMissObjects bool // objects may be missing because of eviction or damage
	filesDamaged   bool // removals and headers may be damaged, so any version may reappear
	budget         int64
}

const modelKeys = 40

func newDiskModel(t *testing.T, dirs int, budget int64) *diskModel {
	seed := testseed.For(t)
	m := &diskModel{t: t, rng: rand.New(rand.NewPCG(seed, 0)), keys: make([]modelKey, modelKeys), budget: budget}
	for range dirs {
		m.dirs = append(m.dirs, t.TempDir())
	}
	for i := range m.keys {
		m.keys[i].history = []uint64{0}
	}
	m.reopen()
	t.Cleanup(func() {
		m.inject(nil)
		m.d.stop(t)
	})
	return m
}

func (m *diskModel) reopen() {
	m.t.Helper()
	m.fs = newFaultFS(rand.New(rand.NewPCG(m.rng.Uint64(), 1)))
	var configs []DiskConfig
	for _, dir := range m.dirs {
		configs = append(configs, DiskConfig{Path: dir})
		configs[len(configs)-1].Bytes.UnmarshalText(strconv.AppendInt(nil, m.budget, 10))
	}
	m.boot++
	m.d = startClaimedDisk(m.t, configs, smallTuning(m.fs), m.boot, 0)
	waitUntil(m.t, "the store is ready", m.d.allWritable)
}

func (m *diskModel) inject(fault func(op, path string) error) {
	m.faultsInjected = fault != nil
	m.fs.inject(fault)
}

// run does n random operations.
func (m *diskModel) run(n int) {
	m.t.Helper()
	for range n {
		k := m.rng.IntN(len(m.keys))
		switch n := m.rng.IntN(100); {
		case n < 35:
			m.put(k)
		case n < 45:
			m.remove(k)
		case n < 55:
			m.freshen(k)
		default:
			m.check(k)
		}
		if m.t.Failed() {
			m.t.FailNow()
		}
	}
}

func (m *diskModel) version(k int) uint64 {
	m.versionCounter++
	return uint64(k+1)<<32 | m.versionCounter
}

// append records a new current version of key k.
func (m *diskModel) append(k int, version uint64) {
	key := &m.keys[k]
	key.history = append(key.history, version)
	key.currentIndex = len(key.history) - 1
}

func (m *diskModel) put(k int) {
	size := m.rng.IntN(1 + 1<<m.rng.IntN(18))
	if m.rng.IntN(20) == 0 {
		size = m.rng.IntN(700 << 10) // several slices
	}
	if size < 8 {
		size = 0 // the first 8 bytes of a body identify its key
	}
	version := m.version(k)
	err := m.d.put(keyOf(m.d.Disk, k), version, size)
	switch {
	case err == nil:
		m.append(k, version)
		m.keys[k].bodyFailed = false
	case errors.Is(err, ErrFull): // the disk may fall behind at any time
	case errors.Is(err, ErrBroken) && m.faultsInjected:
	default:
		m.t.Errorf("put of key %d: %v", k, err)
	}
}

func (m *diskModel) remove(k int) {
	if err := m.d.Remove(keyOf(m.d.Disk, k)); err != nil {
		m.t.Errorf("remove of key %d: %v", k, err)
	}
	m.append(k, 0)
}

func (m *diskModel) freshen(k int) {
	key := &m.keys[k]
	version := m.version(k)
	err := m.d.Freshen(keyOf(m.d.Disk, k), testMeta(version, 0))
	switch {
	case err == nil:
		if key.currentIndex >= 0 && key.history[key.currentIndex] == 0 {
			m.t.Errorf("freshened key %d, which is not there", k)
		}
		m.append(k, version)
	case errors.Is(err, ErrNotFound):
		if key.currentIndex >= 0 && key.history[key.currentIndex] != 0 && !m.mayMiss(key) {
			m.t.Errorf("freshening of key %d: %v", k, err)
		}
	case !errors.Is(err, ErrFull) && !(errors.Is(err, ErrBroken) && m.faultsInjected):
		m.t.Errorf("freshening of key %d: %v", k, err)
	}
}

// mayMiss reports whether a stored object may be absent.
func (m *diskModel) mayMiss(key *modelKey) bool {
	return m.mayMissObjects || m.faultsInjected || key.bodyFailed
}

// check reads key k and compares the result with the model.
func (m *diskModel) check(k int) {
	m.t.Helper()
	key := &m.keys[k]
	got, err := m.d.read(keyOf(m.d.Disk, k))
	if err != nil {
		if !errors.Is(err, ErrNotFound) && !(errors.Is(err, ErrBroken) && m.faultsInjected) {
			m.t.Errorf("key %d: %v", k, err)
		}
		if opened := got != 0; opened && errors.Is(err, syscall.EIO) {
			key.bodyFailed = true
		}
		if m.mayMiss(key) {
			return
		}
		got = 0
	}
	if key.currentIndex >= 0 {
		if got != key.history[key.currentIndex] {
			m.t.Errorf("key %d is %d, want %d", k, got, key.history[key.currentIndex])
		}
		return
	}
	from := key.durableIndex
	if m.filesDamaged {
		from = 0
	}
	if i := slices.Index(key.history[from:], got); i >= 0 {
		key.currentIndex = from + i
		return
	}
	m.t.Errorf("key %d is %d after a crash, want one of %d", k, got, key.history[from:])
}

func (m *diskModel) checkAll() {
	m.t.Helper()
	for k := range m.keys {
		m.check(k)
	}
	if m.t.Failed() {
		m.t.FailNow()
	}
}

// waitForWrites waits until everything is written to the files, so that it survives a kill.
func (m *diskModel) waitForWrites() {
	waitUntil(m.t, "all is written", m.d.allWritten)
	for i := range m.keys {
		if key := &m.keys[i]; key.currentIndex >= 0 {
			key.durableIndex = key.currentIndex
		}
	}
}

// crash reopens the directories after a kill. Changes since the last barrier may be lost.
func (m *diskModel) crash() {
	m.d.stopWithoutClose()
	m.inject(nil)
	for i := range m.keys {
		m.keys[i].currentIndex = -1
	}
	m.reopen()
	m.checkAll()
}

func TestDiskModelKills(t *testing.T) {
	for _, dirs := range []int{1, 3} {
		t.Run(strconv.Itoa(dirs)+" directories", func(t *testing.T) {
			m := newDiskModel(t, dirs, 256<<20)
			for range 12 {
				m.run(60)
				if m.rng.IntN(3) > 0 {
					m.waitForWrites()
					m.run(m.rng.IntN(40))
				}
				if m.rng.IntN(2) == 0 {
					m.fs.tearWrite()
					waitUntil(t, "a write is torn", func() bool {
						_ = m.d.put(keyOf(m.d.Disk, 1000), 1001<<32, 1000)
						return m.fs.isDead()
					})
				}
				m.fs.kill()
				m.crash()
			}
		})
	}
}

func TestDiskModelFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("runs the model once for each fault")
	}
	faults := map[string]func(op, path string) error{
		"no space":     failOps(syscall.ENOSPC, "", "write", "create"),
		"write error":  failOps(syscall.EIO, ".seg", "write", "create"),
		"sync error":   failOps(syscall.EIO, "", "sync"),
		"read-only":    failOps(syscall.EROFS, "", "write", "create", "remove", "rename"),
		"read error":   failOps(syscall.EIO, ".seg", "read"),
		"cannot open":  failOps(syscall.EMFILE, ".seg", "open"),
		"cannot erase": failOps(syscall.EIO, "", "remove", "rename"),
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			m := newDiskModel(t, 1+len(name)%2, 256<<20)
			for range 4 {
				m.run(60)
				m.inject(fault)
				m.run(80)
				if name == "write error" {
					waitUntil(t, "a segment is given up", m.hasLostObjects)
				}
				m.inject(nil)
				waitUntil(t, "the store has recovered", func() bool { return m.d.allWritten() && m.d.allWritable() })
				m.mayMissObjects = m.mayMissObjects || m.hasLostObjects()
				m.checkAll()
				m.run(60)
				m.waitForWrites()
				m.fs.kill()
				m.crash()
			}
		})
	}
}

// hasLostObjects reports whether the store has abandoned a segment after write errors, or evicted
// objects.
func (m *diskModel) hasLostObjects() bool {
	for _, s := range m.d.Stats().Directories {
		if s.SegmentsLost > 0 || s.Evicted > 0 {
			return true
		}
	}
	return false
}

func TestDiskModelDamage(t *testing.T) {
	m := newDiskModel(t, 1, 256<<20)
	m.mayMissObjects, m.filesDamaged = true, true
	for round := range 12 {
		m.run(80)
		for range m.rng.IntN(4) {
			waitUntil(t, "all is written", m.d.allWritten)
			paths := segmentFiles(t, m.dirs[0])
			path := paths[m.rng.IntN(len(paths))]
			if info, err := os.Stat(path); err == nil && info.Size() > 0 {
				flipBit(t, path, m.rng.Int64N(info.Size()))
			}
			m.run(20)
		}
		if round%2 == 0 {
			if err := m.fs.losePower(); err != nil {
				t.Fatal(err)
			}
		} else {
			m.fs.kill()
		}
		m.crash()
	}
}

// With more data than fits, objects may be evicted, but the remaining ones are correct and the budget
// is respected.
func TestDiskModelSmallBudget(t *testing.T) {
	m := newDiskModel(t, 1, 6<<20)
	m.mayMissObjects = true
	for range 4 {
		m.run(600)
		s := m.d.Stats().Directories[0]
		if s.BytesUsed > s.BytesMax {
			t.Errorf("%d bytes used of %d", s.BytesUsed, s.BytesMax)
		}
		m.waitForWrites()
		m.fs.kill()
		m.crash()
	}
	if m.d.Stats().Directories[0].BytesUsed == 0 {
		t.Error("nothing is kept")
	}
}
