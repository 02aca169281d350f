package store

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"edgecdn/internal/testseed"
	"edgecdn/internal/unit"
)

// Equally popular objects that do not all fit in memory stay on disk, so their hits cause few
// promotions. A much more popular object is promoted.
func TestDiskHitsAreRarelyPromoted(t *testing.T) {
	b := openTiered(t, t.TempDir()).start(t)
	const objects, size, rounds = 400, 100 << 10, 30
	names := make([]string, objects)
	for i := range names {
		names[i] = fmt.Sprint("object ", i)
		if err := b.put(t, names[i], size, Meta{}); err != nil {
			t.Fatal(err)
		}
		b.has(names[i])
		b.waitOnDisk(t, names[i])
	}
	request := func(name string) string {
		key := b.Hasher().Key(name)
		if s, ok := b.LookupFile(key, BodyMax); ok {
			defer s.Close()
			return s.Tier()
		}
		s, err := b.Open(key)
		if err != nil {
			t.Fatal(name, err)
		}
		defer s.Close()
		return s.Tier()
	}
	onDisk := 0
	var before Stats
	for round := range rounds {
		if round == rounds/3 {
			before, onDisk = b.Stats(), 0
		}
		for _, name := range names {
			if request(name) == tierDisk {
				onDisk++
			}
		}
	}
	after := b.Stats()
	if copied := after.PromotedBytes - before.PromotedBytes; onDisk == 0 || copied > int64(onDisk)*size/20 {
		t.Errorf("%d bytes copied to memory for %d hits on disk of %d bytes", copied, onDisk, size)
	}
	if heads := after.HeadHits - before.HeadHits; heads < int64(onDisk)*8/10 {
		t.Errorf("%d of %d hits on disk found their head in memory", heads, onDisk)
	}
	hot := ""
	for _, name := range names {
		if request(name) == tierDisk {
			hot = name
			break
		}
	}
	for n := 0; request(hot) == tierDisk; n++ {
		if n == 5000 {
			t.Fatal("asked for 5000 times and not in memory")
		}
		for len(b.memory.sampledShards) > 0 { // wait for Run to count the samples
			runtime.Gosched()
		}
	}
}

// A cached head never serves an object that was replaced, freshened or removed, and its memory is
// charged to the budget.
func TestHeadCacheMatchesIndex(t *testing.T) {
	b := openTiered(t, t.TempDir()).start(t)
	d := b.disk
	seed := testseed.For(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	const keys, size = 40, 1000
	want := map[int]uint64{} // the header of each key; 0 if it has no object
	header := func(n uint64) []byte { return binary.LittleEndian.AppendUint64(nil, n) }
	used := b.memory.usedBytes.Load()
	for n := uint64(1); n < 8000; n++ {
		i := rng.IntN(keys)
		key := b.Hasher().Key(fmt.Sprint("key ", i))
		switch rng.IntN(8) {
		case 0:
			w, err := d.Create(key, Meta{Header: header(n), Length: size})
			if err != nil {
				t.Fatal(err)
			}
			_, err = w.Write(make([]byte, size))
			if err != nil {
				t.Fatal(err)
			}
			s, err := w.Commit(Meta{Header: header(n), Length: size})
			if err != nil {
				t.Fatal(err)
			}
			s.Close()
			want[i] = n
		case 1:
			if d.Freshen(key, Meta{Header: header(n)}) == nil {
				want[i] = n
			}
		case 2:
			if err := d.Remove(key); err != nil {
				t.Fatal(err)
			}
			want[i] = 0
		}
		s, err := d.Open(key)
		if err != nil {
			if want[i] != 0 {
				t.Fatalf("step %d: key %d is lost: %v", n, i, err)
			}
			continue
		}
		got := binary.LittleEndian.Uint64(s.Meta().Header)
		d.cacheHead(s)
		s.Close()
		d.headCache.cache.Wait()
		if got != want[i] {
			t.Fatalf("step %d, key %d: %d, want %d", n, i, got, want[i])
		}
	}
	if d.headCache.hits.Load() < 1000 {
		t.Errorf("%d heads were used: this proves nothing", d.headCache.hits.Load())
	}
	d.headCache.cache.Wait()
	if got := b.memory.usedBytes.Load() - used; got != d.headCache.bytes.Load() || got <= 0 {
		t.Errorf("%d bytes of memory for heads of %d bytes", got, d.headCache.bytes.Load())
	}
	for i := range keys {
		d.headCache.remove(b.Hasher().Key(fmt.Sprint("key ", i)).Hash)
	}
	d.headCache.cache.Wait()
	if got := d.headCache.bytes.Load(); got != 0 || b.memory.usedBytes.Load() != used {
		t.Errorf("%d bytes of heads are left, %d of memory", got, b.memory.usedBytes.Load()-used)
	}
}

// Cached heads stay within their share of the memory tier, however fast they are added, and shrink with
// it.
func TestHeadCacheIsBounded(t *testing.T) {
	b := openTiered(t, t.TempDir()).start(t)
	d := b.disk
	large := make([]byte, 8<<10)
	for i := range 5000 {
		h := &objectHead{meta: Meta{Header: large, Length: BodyMax}, key: fmt.Sprint(i)}
		h.hash = b.Hasher().Key(h.key).Hash
		d.headCache.add(&cachedHead{volume: d.volumes[0], decodedHead: h}, 0)
		if got, limit := d.headCache.bytes.Load(), b.memory.budget.Load()/headCacheDivisor*9/8; got > limit {
			t.Fatalf("%d bytes of heads, at most %d", got, limit)
		}
	}
	d.headCache.cache.Wait()
	if got, limit := d.headCache.bytes.Load(), b.memory.budget.Load()/headCacheDivisor; got > limit || got < limit/2 {
		t.Errorf("%d bytes of heads, at most %d", got, limit)
	}
	if err := b.Apply(Config{Memory: MemoryConfig{Bytes: 8 * unit.MiB}, Disk: []DiskConfig{{Path: b.dir, Bytes: 2 * unit.GiB}}}); err != nil {
		t.Fatal(err)
	}
	if got := d.headCache.bytes.Load(); got > int64(8*unit.MiB)/headCacheDivisor {
		t.Errorf("%d bytes of heads after memory shrank", got)
	}
}

// With the sizes that edge init configures, disk hits use a cached head for any body size. Open itself
// caches the heads of objects that are too large for memory.
func TestHeadCacheWithDefaultSizes(t *testing.T) {
	tiers, err := Open(Config{Memory: MemoryConfig{Bytes: 256 * unit.MiB}, Disk: []DiskConfig{{Path: t.TempDir(), Bytes: 10 * unit.GiB}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer tiers.Close()
	for _, size := range []int{0, 1000, 100 << 10, BodyMax + 1, 3 << 20} {
		key := tiers.Hasher().Key(fmt.Sprint("object of ", size))
		w, err := tiers.disk.Create(key, Meta{Length: int64(size)})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(make([]byte, size)); err != nil {
			t.Fatal(err)
		}
		s, err := w.Commit(Meta{Length: int64(size)})
		if err != nil {
			t.Fatal(err)
		}
		s.Close()
		for n := range 4 {
			if size > BodyMax {
				s, err = tiers.Open(key)
			} else if s, err = tiers.disk.Open(key); err == nil {
				tiers.disk.cacheHead(s)
			}
			if err != nil {
				t.Fatal(err)
			}
			s.Close()
			tiers.disk.headCache.cache.Wait()
			if got := tiers.Stats().HeadHits; n == 2 && got == 0 {
				t.Errorf("a body of %d bytes: no head in memory", size)
			}
		}
		tiers.disk.headCache.hits.Store(0)
	}
}
