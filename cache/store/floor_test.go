package store

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestFloorRefusesEarlierWrites(t *testing.T) {
	const floor = 5
	synctest.Test(t, func(t *testing.T) {
		b := openTiered(t, t.TempDir()).claim(t, 1, 0).start(t)
		b.RaiseFloor(floor)
		b.RaiseFloor(floor - 2) // it never falls
		for _, size := range []int{10, BodyMax + 1} {
			expect := func(write string, got, want error) {
				t.Helper()
				if !errors.Is(got, want) {
					t.Errorf("%d bytes, %s: got %v, want %v", size, write, got, want)
				}
			}
			key := b.Hasher().Key("a")
			early := Meta{Order: floor - 1, Wanted: true}
			late := Meta{Order: floor, Wanted: true}
			dependent := Meta{Order: floor - 1, Wanted: true, Dependent: true}
			expect("Commit below the floor", b.put(t, "a", size, early), ErrNotFound)
			expect("Commit of a dependent object", b.put(t, "part", size, dependent), nil)
			expect("Commit at the floor", b.put(t, "a", size, late), nil)
			expect("Freshen below the floor", b.Freshen(key, early), ErrNotFound)
			expect("Freshen at the floor", b.Freshen(key, late), nil)
			expect("Amend after an early read", b.Amend(key, early, floor-1), ErrNotFound)
			expect("Amend of a later object", b.Amend(key, late, floor-1), nil)
			expect("Amend after a late read", b.Amend(key, early, floor), nil)
		}
	})
}

// purgeEverything acts like the purge table: the check rejects all objects until a sweep has ended.
func purgeEverything(t *testing.T, b *tieredFixture) (purgeAndSweep func()) {
	var inTable atomic.Bool
	check := func(m *Meta) *Meta {
		if inTable.Load() {
			return nil
		}
		return m
	}
	b.SetCheck(check)
	return func() {
		inTable.Store(true)
		defer inTable.Store(false)
		if err := b.Sweep(t.Context(), Sweep{Memory: metaOnly(check), Disk: check, Order: 1 << 60}); err != nil {
			t.Error(err)
		}
		b.RaiseFloor(1)
	}
}

// While an object is copied to memory, reclaim evicts it from the disk. The sweep then finds it in neither tier.
func TestPromotionDoesNotOutlastASweep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _, cold, _ := openBeforeReclaim(t)
		purgeAndSweep := purgeEverything(t, b)
		duringRead := sync.OnceFunc(func() {
			b.disk.volumes[0].reclaimOldest(t.Context())
			purgeAndSweep()
		})
		b.memory.prepare = func(*Meta) (any, int64, error) {
			duringRead()
			return nil, 0, nil
		}
		s, err := b.OpenAndPromote(cold)
		if err == nil {
			s.Close()
		}
		if b.has("cold") {
			t.Error("the purged object is in memory after its sweep")
		}
	})
}

// Eviction chooses an object just before a copy to disk takes its reference. The copy waits for the disk's writer,
// and the sweep finds the object in neither tier.
func TestCopyToDiskDoesNotOutlastASweep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, fs := openDiskOnFaultFS(t, 0, 0)
		purgeAndSweep := purgeEverything(t, b)
		b.disk.volumes[0].tuning.backlogMax = 150_000
		fs.inject(func(op, path string) error {
			if op == "write" && strings.HasSuffix(path, segmentSuffix) {
				time.Sleep(fillSpaceTimeout / 10)
			}
			return nil
		})
		mustPut(t, b.disk, b.Hasher().Key("backlog"), 1<<32, 100_000)
		if err := b.put(t, "waiting", 100_000, Meta{}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		b.memory.finishEviction(b.memory.index.find(b.Hasher().Key("waiting")))
		purgeAndSweep()
		if b.Stats().CopiesPending != 1 {
			t.Fatal("no copy waited during the sweep, so the test shows nothing")
		}
		time.Sleep(2 * fillSpaceTimeout)
		if b.has("waiting") {
			t.Error("the purged object is on disk after its sweep")
		}
	})
}
