package store

import (
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

const coldBytes, hotBytes = 100, 200

// openBeforeReclaim returns a store whose oldest segment is sealed. Reclaiming it evicts cold, and then
// reinserts hot.
func openBeforeReclaim(t *testing.T) (b *tieredFixture, fs *faultFS, cold, hot Key) {
	b, fs = openDiskOnFaultFS(t, 0, 0)
	cold, hot = b.Hasher().Key("cold"), b.Hasher().Key("hot")
	mustPut(t, b.disk, cold, 1<<32, coldBytes)
	mustPut(t, b.disk, hot, 2<<32, hotBytes)
	b.disk.touch(hot.Hash)
	b.disk.touch(hot.Hash)
	b.disk.sealOpen(t)
	waitUntil(t, "all is written", b.disk.allWritten)
	return b, fs, cold, hot
}

func keepAll(m *Meta) *Meta { return m }

// A revalidated object has its header in the open segment and its body in an old one. A reclaim can
// move it to the end of the open segment while the sweep is in that segment.
func TestSweepFollowsAnObjectWithinTheOpenSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const firstBytes = 300
		b, _, _, hot := openBeforeReclaim(t)
		v := b.disk.volumes[0]
		mustPut(t, b.disk, b.Hasher().Key("first"), 3<<32, firstBytes)
		if err := b.disk.Freshen(hot, Meta{}); err != nil {
			t.Fatal(err)
		}
		err := b.Sweep(t.Context(), Sweep{Memory: metaOnly(keepAll), Order: 1 << 60, Disk: func(m *Meta) *Meta {
			if m.Length == firstBytes {
				v.reclaimOldest(t.Context())
			}
			return nil
		}})
		if moved := v.stats.recordsReinserted.Load(); err != nil || moved != 1 || b.Has(hot) {
			t.Errorf("%d objects moved; the purged object is left: %v; error: %v", moved, b.Has(hot), err)
		}
	})
}

// The sweep does not see an object that reclaim has just evicted. It must not reappear after a crash,
// although its segment still exists.
func TestSweepDuringAReclaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, fs, cold, _ := openBeforeReclaim(t)
		v := b.disk.volumes[0]
		var delayed atomic.Bool
		fs.inject(func(op, _ string) error {
			if op == "read" && !b.Has(cold) && delayed.CompareAndSwap(false, true) {
				time.Sleep(time.Minute)
			}
			return nil
		})
		reclaimed := make(chan bool)
		go func() { reclaimed <- v.reclaimOldest(t.Context()) }()
		synctest.Wait()
		err := b.Sweep(t.Context(), Sweep{Memory: metaOnly(keepAll), Order: 1 << 60, Disk: func(*Meta) *Meta { return nil }})
		if back := b.crashCopy(t).has("cold"); err != nil || back {
			t.Errorf("the purged object is back after a crash: %v; error: %v", back, err)
		}
		if !<-reclaimed || !delayed.Load() {
			t.Error("no reclaim was under way")
		}
	})
}

// A change that the sweep of memory has reported is not reported again after a reclaim has moved the object.
func TestSweepReportsAMovedObjectOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _, _, hot := openBeforeReclaim(t)
		if err := b.disk.Freshen(hot, Meta{}); err != nil {
			t.Fatal(err)
		}
		s, err := b.OpenAndPromote(hot)
		if err != nil {
			t.Fatal(err)
		}
		s.Close()
		b.SetCheck(markStale)
		changes := 0
		count := func(m *Meta) *Meta {
			newMeta := markStale(m)
			if newMeta != m {
				changes++
			}
			return newMeta
		}
		if err := b.Sweep(t.Context(), Sweep{Memory: metaOnly(count)}); err != nil {
			t.Fatal(err)
		}
		b.disk.volumes[0].reclaimOldest(t.Context())
		err = b.Sweep(t.Context(), Sweep{Memory: metaOnly(count), Disk: count, Order: 1 << 60})
		if moved := b.disk.volumes[0].stats.recordsReinserted.Load(); err != nil || moved != 1 || changes != 1 {
			t.Errorf("%d objects moved, %d changes: %v", moved, changes, err)
		}
	})
}

// While a directory is not writable, removals beyond pendingRemovalsMax are dropped, and the sweep no
// longer finds their objects in the index. They must not reappear after a crash.
func TestSweepNeedsNoRemovalRecord(t *testing.T) {
	for _, name := range []string{"cold", "in the open segment"} {
		synctest.Test(t, func(t *testing.T) {
			b, _, _, _ := openBeforeReclaim(t)
			v := b.disk.volumes[0]
			mustPut(t, b.disk, b.Hasher().Key("in the open segment"), 3<<32, coldBytes)
			v.mu.Lock()
			v.pendingRemovals = make([]removal, pendingRemovalsMax)
			fingerprint := fingerprintOf(b.Hasher().Key(name).Hash)
			v.queueRemoval(fingerprint, v.index.remove(fingerprint))
			v.pendingRemovals = nil
			v.mu.Unlock()
			err := b.Sweep(t.Context(), Sweep{Memory: metaOnly(keepAll), Disk: keepAll, Order: 1 << 60})
			if lost := v.stats.removalsLost.Load(); err != nil || lost != 1 {
				t.Fatalf("%s: %d removals dropped: %v", name, lost, err)
			}
			if after := b.crashCopy(t); after.has(name) || !after.has("hot") {
				t.Errorf("%s is back after a crash: %v; another object is kept: %v", name, after.has(name), after.has("hot"))
			}
		})
	}
}

// An evicted segment that has a reader, or cannot be deleted, still exists after a crash. Its objects
// must not reappear.
func TestEvictedSegmentRestoresNothing(t *testing.T) {
	for _, hasReader := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b, fs, _, _ := openBeforeReclaim(t)
			v := b.disk.volumes[0]
			if hasReader {
				defer v.segments.after(0).release()
			}
			fs.inject(failOps(syscall.EACCES, "", "remove"))
			v.reclaimOldest(t.Context())
			err := b.Sweep(t.Context(), Sweep{Memory: metaOnly(keepAll), Order: 1 << 60, Disk: func(*Meta) *Meta { return nil }})
			if err != nil || b.crashCopy(t).has("cold") {
				t.Errorf("reader %v: the purged object is back after a crash, or the sweep failed: %v", hasReader, err)
			}
		})
	}
}
