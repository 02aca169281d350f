package store

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func preloadDir(fs filesystem, dir string) *Preloaded {
	return preloadWith(configsOf(64<<20, dir), smallTuning(fs), slog.New(slog.DiscardHandler))
}

// fillAndWait stores the objects from..to-1, about 20 to a segment, and waits until they are written.
func (b *tieredFixture) fillAndWait(t *testing.T, from, to int) {
	t.Helper()
	fillDisk(t, b.disk, from, to, 12_000)
	waitUntil(t, "all is written", b.disk.allWritten)
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// After the handover, only the new segments are read. All changes since the preload apply.
func TestHandOverAfterPreload(t *testing.T) {
	const objects = 420
	old := startTiered(t, osFS{}, 1, 0, t.TempDir())
	old.fillAndWait(t, 0, 400)
	old.PrepareHandOver(t.Context())
	fs := newFaultFS(nil)
	p := preloadDir(fs, old.dir)

	download, err := old.disk.Open(keyOf(old.disk, 30)) // in the second segment
	mustSucceed(t, err)
	evicted := slices.Compact(old.objectsBySegment(objects)[segmentName(1)])
	old.disk.volumes[0].reclaimOldest(t.Context())
	old.disk.volumes[0].reclaimOldest(t.Context())
	fillDisk(t, old.disk, 400, objects, 12_000)
	mustPut(t, old.disk, keyOf(old.disk, 100), 101<<32|1, 100)
	mustSucceed(t, old.Remove(keyOf(old.disk, 101)))
	mustSucceed(t, old.HandOver())

	reads := countSegmentReads(fs)
	next := startPreloaded(t, fs, p, 2, 0, old.dir)
	fs.inject(nil)
	v := next.disk.volumes[0]
	if limit := int64(10 + 3*len(v.openSegment.entries)); reads.Load() > limit {
		t.Errorf("%d reads after the handover, want at most %d", reads.Load(), limit)
	}
	download.Close()
	mustSucceed(t, v.saveSurvivors(0, false))
	if got, want := next.Stats().Disk.Directories[0].Objects, objects-len(evicted)-1; int(got) != want {
		t.Errorf("%d objects, want %d", got, want)
	}
	for i := range objects {
		switch key := keyOf(next.disk, i); {
		case i == 100:
			wantTag(t, next.disk, key, 101<<32|1)
		case i == 101, slices.Contains(evicted, i):
			wantNone(t, next.disk, key)
		default:
			wantTag(t, next.disk, key, uint64(i+1)<<32)
		}
	}
	if s := next.Stats().Disk.Directories[0]; s.SegmentsLost+s.ChecksumErrors+s.Emptied > 0 {
		t.Errorf("a restart is reported as damage: %+v", s)
	}
}

func TestHandOverSealsALargeSegment(t *testing.T) {
	old := openTiered(t, t.TempDir()).claim(t, 1, 0).start(t)
	old.PrepareHandOver(t.Context())
	fillDisk(t, old.disk, 0, 100, 12_000)
	mustSucceed(t, old.HandOver())
	if got, err := Inspect(old.dir); err != nil || got.Unsealed != 0 || got.Objects != 100 {
		t.Errorf("%+v, %v; want 100 objects and no segment to scan", got, err)
	}
}

// No sweep ends during a restart. If one does, as after a failed restart, a preloaded index is not used.
func TestSweepWaitsForARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := startTiered(t, osFS{}, 1, 0, t.TempDir())
		old.fillAndWait(t, 0, 60)
		attempt, fail := context.WithCancel(t.Context())
		old.PrepareHandOver(attempt)
		p, swept := preloadDir(osFS{}, old.dir), make(chan error, 1)
		go func() { swept <- old.sweepByKind(t) }()
		if time.Sleep(time.Second); len(swept) > 0 {
			t.Error("a sweep has ended during a restart")
		}
		fail()
		mustSucceed(t, <-swept)
		mustSucceed(t, old.HandOver())
		if got := len(startPreloaded(t, osFS{}, p, 2, old.sweptOrder, old.dir).checkHits(t, 60)); got != 40 {
			t.Errorf("%d hits, want 40", got)
		}
	})
}

// Both processes die before each file operation of a restart in turn. No purged object returns, and a
// kill loses no object.
func TestCrashAtEachStepOfAHandOver(t *testing.T) {
	if testing.Short() {
		t.Skip("opens many damaged stores")
	}
	b := startTiered(t, osFS{}, 1, 0, t.TempDir())
	b.fillAndWait(t, 0, 24)
	mustSucceed(t, b.sweepByKind(t))
	b.stop()
	files := readFiles(t, b.dir)
	for _, powerCut := range []bool{false, true} {
		for step, crashed := 0, true; crashed; step++ {
			dir, fs := writeFiles(t, files), newFaultFS(rand.New(rand.NewPCG(1, uint64(step))))
			crashed = restartUntilStep(t, fs, dir, step)
			if fs.kill(); powerCut {
				mustSucceed(t, fs.losePower())
			}
			next := startTiered(t, osFS{}, 4, b.sweptOrder, dir)
			if got := len(next.checkHits(t, 24)); got != 16 {
				t.Errorf("step %d, power cut %v: %d hits, want 16", step, powerCut, got)
			}
			if hits := next.checkHits(t, 27); !crashed && (!hits[26] || step < 10) {
				t.Errorf("after all %d steps, the hits are %v; want the newest object too", step, hits)
			}
			next.stop()
		}
	}
}

// restartUntilStep runs a restart in which all file operations from the given one on fail, and reports
// whether any did. Reads are not counted as steps.
func restartUntilStep(t *testing.T, fs *faultFS, dir string, step int) (crashed bool) {
	log, tune := slog.New(slog.DiscardHandler), smallTuning(fs)
	open := func(boot uint64) (*Tiered, error) {
		d, err := openDiskWith(configsOf(64<<20, dir), nil, log, tune)
		s := &Tiered{disk: d}
		if err == nil {
			_, err = s.Claim([16]byte{1}, boot, 0, 1<<60)
		}
		return s, err
	}
	old, err := open(2)
	mustSucceed(t, err)
	fs.inject(func(op, _ string) error {
		fs.mu.Lock()
		defer fs.mu.Unlock()
		if op != "read" {
			step--
		}
		if fs.crashed = step < 0; fs.crashed {
			return errDead
		}
		return nil
	})
	old.PrepareHandOver(t.Context())
	tune.startup.Preloaded = preloadDir(fs, dir)
	mustPut(t, old.disk, keyOf(old.disk, 26), 27<<32, 600_000)
	closeErr := old.disk.Close()
	if _, err = open(3); !fs.isDead() {
		mustSucceed(t, errors.Join(closeErr, err))
	}
	return fs.isDead()
}

// No fault in a file, before or after the preload, restores a purged object. A preload changes no file.
func TestDamageDuringAHandOver(t *testing.T) {
	if testing.Short() {
		t.Skip("opens many damaged stores")
	}
	const objects = 45
	old, rng := startTiered(t, osFS{}, 1, 0, t.TempDir()), rand.New(rand.NewPCG(1, 1))
	old.fillAndWait(t, 0, objects)
	older := readFiles(t, old.dir)
	mustSucceed(t, old.sweepByKind(t))
	all, bySegment := old.checkHits(t, objects), old.objectsBySegment(objects)
	old.PrepareHandOver(t.Context())
	mustSucceed(t, old.HandOver())
	files := readFiles(t, old.dir)
	delete(files, lockName)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		for i := range 2 * len(fileFaults) {
			fault, early := fileFaults[i/2], i%2 == 0
			t.Run(fmt.Sprintf("%s, %s, before the preload %v", name, fault.name, early), func(t *testing.T) {
				dir := writeFiles(t, files)
				p := preloadDir(osFS{}, dir)
				mustSucceed(t, os.Remove(filepath.Join(dir, name)))
				if b := fault.apply(rng, slices.Clone(files[name]), older[name]); b != nil {
					mustSucceed(t, os.WriteFile(filepath.Join(dir, name), b, 0o600))
				}
				if before := readFiles(t, dir); early {
					if p = preloadDir(osFS{}, dir); !reflect.DeepEqual(before, readFiles(t, dir)) {
						t.Error("the preload has changed the directory")
					}
				}
				hits := startPreloaded(t, osFS{}, p, 2, old.sweptOrder, dir).checkHits(t, objects)
				for i := range all {
					if own := bySegment[name]; own != nil && !hits[i] && !slices.Contains(own, i) {
						t.Errorf("object %d is lost, although it is in another file", i)
					}
				}
			})
		}
	}
}

// Without a list of survivors, the index is sized by estimate. A wrong one loses no entry and wastes no memory.
func TestIndexSizedByEstimate(t *testing.T) {
	for _, segments := range [][]int{{9000, 9000, 9000, 9000}, {30_000, 1, 1, 1}, {1, 1, 1, 30_000}} {
		x, n := newDiskIndex(1<<17), 0
		for i, entries := range segments {
			for range entries {
				n++
				x.put(sliceFingerprint(1, n), slotWord(n))
			}
			x.reserveByEstimate(i+1, len(segments), func() {})
		}
		for i := 1; i <= n; i++ {
			if x.get(sliceFingerprint(1, i)) != slotWord(i) {
				t.Fatalf("%v: entry %d is lost", segments, i)
			}
		}
		if _, _, bytes := x.sizes(); bytes > int64(24*n) {
			t.Errorf("%v: %d bytes for %d entries, want at most 24 each", segments, bytes, n)
		}
	}
}

// A removal or replacement that the log cannot take holds after the handover.
func TestHandOverWithAnIncompleteLog(t *testing.T) {
	for _, failsEarly := range []bool{false, true} {
		fs := newFaultFS(nil)
		old := startTiered(t, fs, 1, 0, t.TempDir())
		old.fillAndWait(t, 0, 60)
		old.PrepareHandOver(t.Context())
		p := preloadDir(osFS{}, old.dir)
		fs.inject(failOps(syscall.ENOSPC, segmentSuffix, "write"))
		mustPut(t, old.disk, keyOf(old.disk, 1), 2<<32|1, 100)
		if failsEarly {
			waitUntil(t, "a write fails", func() bool { return old.disk.volumes[0].health.writable() != nil })
		}
		mustSucceed(t, old.Remove(keyOf(old.disk, 2)))
		mustSucceed(t, old.HandOver())

		next := startPreloaded(t, osFS{}, p, 2, 0, old.dir)
		wantNone(t, next.disk, keyOf(next.disk, 1))
		wantNone(t, next.disk, keyOf(next.disk, 2))
		wantTag(t, next.disk, keyOf(next.disk, 59), 60<<32)
	}
}

// A download keeps the file of a removed object, while the record of its removal is evicted.
func TestHandOverWithAGapInTheLog(t *testing.T) {
	old := startTiered(t, osFS{}, 1, 0, t.TempDir())
	old.fillAndWait(t, 0, 60)
	old.PrepareHandOver(t.Context())
	p, v := preloadDir(osFS{}, old.dir), old.disk.volumes[0]
	download, err := old.disk.Open(keyOf(old.disk, 1))
	mustSucceed(t, err)
	defer download.Close()
	mustSucceed(t, old.Remove(keyOf(old.disk, 1)))
	v.mu.Lock()
	v.appendRemovals()
	v.mu.Unlock()
	old.fillAndWait(t, 60, 120)
	for v.reclaimOldest(t.Context()) {
	}
	mustSucceed(t, old.HandOver())

	next := startPreloaded(t, osFS{}, p, 2, 0, old.dir)
	wantNone(t, next.disk, keyOf(next.disk, 1))
	wantTag(t, next.disk, keyOf(next.disk, 119), 120<<32)
}

// Connections wait for the handover, so it must not wait for the evictions of a large memory tier.
func TestHandOverShrinksMemoryInTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := Open(Config{Memory: MemoryConfig{Bytes: 2 * handoverMemoryBytesMin}}, nil)
		mustSucceed(t, err)
		for i := 0; s.memory.usedBytes.Load() <= int64(handoverMemoryBytesMin)+1<<20; i++ {
			put(t, s.memory, s.Hasher().Key(fmt.Sprint(i)), make([]byte, 512<<10))
		}
		evict, returned := make(chan struct{}), make(chan error, 1)
		s.SetDiscardHook(func(Stored) { <-evict })
		go func() { returned <- s.HandOver() }()
		if synctest.Wait(); len(returned) != 1 {
			t.Error("the handover waits for an eviction")
		}
		close(evict)
		if synctest.Wait(); s.memory.usedBytes.Load() > int64(handoverMemoryBytesMin) {
			t.Errorf("%d bytes are in use, want at most %v", s.memory.usedBytes.Load(), handoverMemoryBytesMin)
		}
		mustSucceed(t, errors.Join(<-returned, s.Close()))
	})
}
