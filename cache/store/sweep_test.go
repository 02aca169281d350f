package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"edgecdn/internal/unit"
)

// tieredFixture is a Tiered under test, with a small memory tier.
type tieredFixture struct {
	*Tiered
	dir        string
	stop       func()
	sweptOrder uint64
}

func openTiered(t *testing.T, dir string) *tieredFixture {
	t.Helper()
	s, err := Open(Config{Memory: MemoryConfig{Bytes: 16 * unit.MiB}, Disk: []DiskConfig{{Path: dir, Bytes: 2 * unit.GiB}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	s.disk.volumes[0].tuning.flushEvery = 2 * time.Millisecond
	return &tieredFixture{Tiered: s, dir: dir}
}

func (b *tieredFixture) start(t *testing.T) *tieredFixture {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- b.Run(ctx) }()
	b.stop = sync.OnceFunc(func() {
		cancel()
		if err := errors.Join(<-done, b.Close()); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(b.stop)
	return b
}

// put stores a body of n bytes under the key text.
func (b *tieredFixture) put(t testing.TB, text string, n int, m Meta) error {
	t.Helper()
	m.Header, m.Length = []byte("header of "+text), int64(n)
	w, err := b.Create(b.Hasher().Key(text), m)
	if err != nil {
		return err
	}
	defer w.Abort()
	if _, err := w.Write(make([]byte, n)); err != nil {
		return err
	}
	s, err := w.Commit(m)
	if err == nil {
		s.Close()
	}
	return err
}

func (b *tieredFixture) has(text string) bool {
	s, err := b.Open(b.Hasher().Key(text))
	if err != nil {
		return false
	}
	s.Close()
	return true
}

// waitOnDisk waits until the disk tier has these keys.
func (b *tieredFixture) waitOnDisk(t testing.TB, keys ...string) {
	t.Helper()
	waitUntil(t, "all is on disk", func() bool {
		for _, key := range keys {
			if b.disk.volumes[0].index.get(fingerprintOf(b.Hasher().Key(key).Hash)) == 0 {
				b.has(key) // another request gets it admitted
				return false
			}
		}
		return true
	})
}

// crashCopy simulates a crash: it starts a new store on a copy of the current files.
func (b *tieredFixture) crashCopy(t *testing.T) *tieredFixture {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(b.dir)); err != nil {
		t.Fatal(err)
	}
	return openTiered(t, dir).claim(t, b.disk.claim.boot+1, b.sweptOrder).start(t)
}

// claim ties the store to the tests' purge log.
func (b *tieredFixture) claim(t testing.TB, boot, swept uint64) *tieredFixture {
	t.Helper()
	if _, err := b.Claim([16]byte{1}, boot, 0, swept); err != nil {
		t.Fatal(err)
	}
	b.sweptOrder = swept
	return b
}

// Sweep calls Tiered.Sweep and records the swept order, as the purge log does.
func (b *tieredFixture) Sweep(ctx context.Context, s Sweep) error {
	err := b.Tiered.Sweep(ctx, s)
	if err == nil && s.Disk != nil {
		b.sweptOrder = max(b.sweptOrder, s.Order)
	}
	return err
}

// A sweep's removals and changes apply to both tiers and survive a crash. Other objects stay.
func TestSweep(t *testing.T) {
	keys := []string{"gone", "small", "stale", "gone large", "large", "gone memory"}
	var purged atomic.Bool
	filter := func(m *Meta) *Meta {
		switch key := keys[m.Order]; {
		case !purged.Load():
		case strings.HasPrefix(key, "gone"):
			return nil
		case key == "stale" && m.FreshUntil == 100:
			changed := *m
			changed.FreshUntil, changed.Header = 50, []byte("stale")
			return &changed
		}
		return m
	}
	b := openTiered(t, t.TempDir()).claim(t, 1, 0)
	b.SetCheck(filter)
	b.start(t)
	for i, key := range keys {
		n := 1000
		if i == 3 || i == 4 {
			n = 3 * BodyMax // in slices, on disk only
		}
		if err := b.put(t, key, n, Meta{Order: uint64(i), FreshUntil: 100, KeepUntil: 1 << 62}); err != nil {
			t.Fatal(err)
		}
	}
	b.waitOnDisk(t, keys[:5]...)
	if err := b.memory.Remove(b.Hasher().Key("small")); err != nil { // now it is only on disk
		t.Fatal(err)
	}
	var inMemory, onDisk []string
	check := func(seen *[]string) func(*Meta) *Meta {
		return func(m *Meta) *Meta {
			*seen = append(*seen, keys[m.Order])
			return filter(m)
		}
	}
	purged.Store(true)
	memoryDone := false
	err := b.Sweep(context.Background(), Sweep{Memory: metaOnly(check(&inMemory)), Disk: check(&onDisk), Order: 1 << 40,
		MemoryDone: func() { memoryDone = len(onDisk) == 0 }})
	if err != nil || !memoryDone {
		t.Fatal(err, memoryDone)
	}
	if len(inMemory) != 3 || len(onDisk) != 3 { // memory: gone, stale, gone memory; disk: small, gone large, large
		t.Errorf("in memory %q, on disk %q", inMemory, onDisk)
	}
	waitUntil(t, "the new header is written", b.disk.allWritten)
	for when, at := range map[string]*tieredFixture{"now": b, "after a crash": b.crashCopy(t)} {
		for key, want := range map[string]bool{"gone": false, "small": true, "stale": true, "gone large": false, "large": true, "gone memory": false} {
			if at.has(key) != want || at.Has(at.Hasher().Key(key)) != want {
				t.Errorf("%s: %q is there: %v", when, key, !want)
			}
		}
		s, err := at.Open(at.Hasher().Key("stale"))
		if err != nil {
			t.Fatal(err)
		}
		if m := s.Meta(); m.FreshUntil != 50 || string(m.Header) != "stale" {
			t.Errorf("%s: %+v", when, m)
		}
		s.Close()
	}
}

// Sweep and Walk load objects in batches, and visit each object in memory exactly once.
func TestSweepVisitsEachMemoryObjectOnce(t *testing.T) {
	ctx := context.Background()
	for _, n := range []int{0, 1, sweepBatch - 1, sweepBatch, sweepBatch + 1, 3*sweepBatch + 7} {
		b := openTiered(t, t.TempDir()).start(t)
		for i := range n {
			if err := b.put(t, fmt.Sprint(i), 10, Meta{Order: uint64(i)}); err != nil {
				t.Fatal(err)
			}
		}
		seen := make([]int, n)
		count := func(s Stored) *Meta { seen[s.Meta().Order]++; return s.Meta() }
		ignore := func(m *Meta) *Meta { return m }
		if err := b.Sweep(ctx, Sweep{Memory: count, Disk: ignore}); err != nil {
			t.Fatal(err)
		}
		if err := b.Walk(ctx, func(s Stored) { count(s) }); err != nil {
			t.Fatal(err)
		}
		for i, times := range seen {
			if times != 2 {
				t.Errorf("of %d: %d was seen %d times", n, i, times)
			}
		}
	}
}

// A sweep skips only the segments whose objects are all newer than the purges.
func TestSweepSkipsSegments(t *testing.T) {
	b := openTiered(t, t.TempDir()).start(t)
	for i := range 4 {
		if err := b.put(t, fmt.Sprint(i), 2*BodyMax, Meta{Order: uint64(10 + i)}); err != nil {
			t.Fatal(err)
		}
		if i == 1 {
			b.disk.sealOpen(t)
		}
	}
	for _, tt := range []struct {
		order uint64
		seen  int
	}{{10, 0}, {11, 2}, {13, 4}, {12, 2}} {
		seen := 0
		keep := func(m *Meta) *Meta { return m }
		err := b.Sweep(context.Background(), Sweep{Memory: metaOnly(keep), Order: tt.order, Disk: func(m *Meta) *Meta {
			seen++
			return m
		}})
		if err != nil || seen != tt.seen {
			t.Errorf("of order %d: %d checked, %v", tt.order, seen, err)
		}
	}
}

// A sweep continues if its current segment is reclaimed.
func TestSweepOfReclaimedSegment(t *testing.T) {
	b := openTiered(t, t.TempDir()).start(t)
	if err := b.put(t, "a", 2*BodyMax, Meta{}); err != nil {
		t.Fatal(err)
	}
	b.disk.sealOpen(t)
	v := b.disk.volumes[0]
	seg := v.segments.after(0)
	defer seg.release()
	waitUntil(t, "its table is in the file alone", func() bool {
		v.mu.Lock()
		defer v.mu.Unlock()
		return len(seg.entries) == 0
	})
	v.segments.evict(seg)
	p := &throttle{ctx: context.Background()}
	s := volumeSweep{Disk: func(m *Meta) *Meta { t.Error("checked"); return m }, store: b.Tiered, volume: v, throttle: p}
	if err := s.sweepSegment(seg); err != nil {
		t.Error(err)
	}
}

// An object that the check rejects enters neither tier.
func TestCheckGuardsBothTiers(t *testing.T) {
	b := openTiered(t, t.TempDir())
	var refused atomic.Uint64
	b.SetCheck(func(m *Meta) *Meta {
		if m.Order < refused.Load() {
			return nil
		}
		return m
	})
	// Run is started later, so that "a" is not copied to disk before the check rejects it.
	if err := b.put(t, "a", 100, Meta{Order: 1}); err != nil {
		t.Fatal(err)
	}
	refused.Store(2)
	for _, n := range []int{100, 2 * BodyMax} {
		if err := b.put(t, "b", n, Meta{Order: 1}); !errors.Is(err, ErrNotFound) || b.has("b") {
			t.Errorf("%d bytes: %v", n, err)
		}
		if err := b.put(t, "c", n, Meta{Order: 2}); err != nil || !b.has("c") {
			t.Errorf("%d bytes: %v", n, err)
		}
	}
	if err := b.Freshen(b.Hasher().Key("a"), Meta{Order: 1}); !errors.Is(err, ErrNotFound) {
		t.Error("freshened:", err)
	}
	o := b.memory.index.find(b.Hasher().Key("a"))
	if err := b.copyToDisk(o, false); err != nil || b.disk.touch(o.hash) {
		t.Error("copied to disk:", err)
	}
	refused.Store(0)
	b.start(t)
	b.waitOnDisk(t, "a")
	if err := b.memory.Remove(b.Hasher().Key("a")); err != nil {
		t.Fatal(err)
	}
	refused.Store(2)
	for range 3 {
		b.has("a")
	}
	if _, ok := b.Lookup(b.Hasher().Key("a")); ok {
		t.Error("copied to memory")
	}
}

// After a sweep, no object that was purged before it began is left, despite concurrent fills, lookups
// and copies between the tiers.
func TestSweepMissesNothing(t *testing.T) {
	b := openTiered(t, t.TempDir())
	const keys = 64
	var order atomic.Uint64
	var purged [keys]atomic.Uint64
	check := func(m *Meta) *Meta {
		if m.Order < purged[m.URL].Load() {
			return nil
		}
		return m
	}
	b.SetCheck(check)
	b.start(t)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var group sync.WaitGroup
	for g := range 3 {
		rng := rand.New(rand.NewPCG(uint64(g), 7))
		group.Go(func() {
			for ctx.Err() == nil {
				k := rng.IntN(keys)
				key := fmt.Sprint("key ", k)
				began := order.Load()
				if b.has(key) && rng.IntN(4) > 0 {
					_ = b.memory.Remove(b.Hasher().Key(key)) // as eviction would
					continue
				}
				n := rng.IntN(2000)
				if k%8 == 0 {
					n = BodyMax + rng.IntN(1000)
				}
				_ = b.put(t, key, n, Meta{URL: uint64(k), Order: began}) // may be refused
			}
		})
	}
	// The writers can fill segments faster than a sweep with pauses visits them, and then it never ends.
	sweep := func(s Sweep) {
		began := time.Now()
		s.Hurry = func() bool { return time.Since(began) > 200*time.Millisecond }
		if err := b.Sweep(ctx, s); err != nil {
			t.Fatal(err)
		}
	}
	rng := rand.New(rand.NewPCG(1, 7))
	deadline := time.Now().Add(30 * time.Second)
	for round := 0; round < 8 || b.stats.promotions.Load() < 20 && time.Now().Before(deadline); round++ {
		for range 3 {
			next := order.Load() + 1
			purged[rng.IntN(keys)].Store(next)
			order.Store(next)
		}
		var before [keys]uint64
		for k := range before {
			before[k] = purged[k].Load()
		}
		sweep(Sweep{Memory: metaOnly(check), Disk: check, Match: matchBy(check), Removed: func(*Names) {}, Order: order.Load()})
		verify := func(where string) func(*Meta) *Meta {
			return func(m *Meta) *Meta {
				if m.Order < before[m.URL] {
					t.Errorf("%d in %s is of %d, purged at %d", m.URL, where, m.Order, before[m.URL])
				}
				return m
			}
		}
		sweep(Sweep{Memory: metaOnly(verify("memory")), Disk: verify("disk"), Order: 1 << 40})
	}
	cancel()
	group.Wait()
	if st := b.Stats(); st.Promotions == 0 || st.CopiesMade == 0 {
		t.Errorf("%d copies to memory and %d to disk: this proves nothing", st.Promotions, st.CopiesMade)
	}
}

// metaOnly adapts a check of a Meta to Sweep.Memory.
func metaOnly(check func(*Meta) *Meta) func(Stored) *Meta {
	return func(s Stored) *Meta { return check(s.Meta()) }
}

// Clients that follow a fill still get the whole body if it is purged just before the commit.
func TestRefusedCommitStaysReadable(t *testing.T) {
	for _, size := range []int{100, 30_000, BodyMax + 1} {
		for _, length := range []int64{int64(size), -1} {
			b := openTiered(t, t.TempDir())
			b.purgeCheck = func(*Meta) *Meta { return nil }
			b.start(t)
			body := bytes.Repeat([]byte("x"), size)
			w, err := b.Create(b.Hasher().Key("a"), Meta{Length: length})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := w.Write(body); err != nil {
				t.Fatal(err)
			}
			if _, err := w.Commit(Meta{Length: int64(size)}); err != ErrNotFound {
				t.Errorf("%d bytes, length %d: the commit returned %v", size, length, err)
			}
			got := make([]byte, size)
			if n, err := w.ReadAt(got, 0); !bytes.Equal(got[:n], body) {
				t.Errorf("%d bytes, length %d: read %d: %v", size, length, n, err)
			}
			if w.Abort(); b.memory.openWriters.Load() != 0 {
				t.Errorf("%d bytes, length %d: the fill is open after Abort", size, length)
			}
		}
	}
}
