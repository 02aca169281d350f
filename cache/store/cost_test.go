package store

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"edgecdn/internal/unit"
)

// coldFS simulates a page cache that holds only what has been prefetched, and records the reads.
type coldFS struct {
	osFS
	mu          sync.Mutex
	prefetched  []byteRange    // the requests to the device, without the names of their files
	bodyBuffers map[*byte]bool // the destinations of reads that are longer than any head or table
}

func (f *coldFS) open(path string) (file, error) {
	opened, err := f.osFS.open(path)
	return &coldFile{opened, f}, err
}

// takePrefetched returns the requests to the device, and empties the page cache.
func (f *coldFS) takePrefetched() []byteRange {
	f.mu.Lock()
	defer f.mu.Unlock()
	taken := f.prefetched
	f.prefetched = nil
	return taken
}

type coldFile struct {
	file
	fs *coldFS
}

func (f *coldFile) prefetch(off, n int64) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	f.fs.prefetched = append(f.fs.prefetched, byteRange{int32(off), int32(off + n)})
}

func (f *coldFile) cached(off, n int64) bool {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return slices.ContainsFunc(f.fs.prefetched, func(r byteRange) bool {
		return int64(r.from) <= off && off+n <= int64(r.to)
	})
}

func (f *coldFile) ReadAt(p []byte, off int64) (int, error) {
	if len(p) > blockBytes {
		f.fs.mu.Lock()
		f.fs.bodyBuffers[&p[0]] = true
		f.fs.mu.Unlock()
	}
	return f.file.ReadAt(p, off)
}

// restartCold stores objects of these sizes in one segment, and restarts the disk on a coldFS.
func restartCold(t *testing.T, sizes ...int) (*runningStore, *coldFS) {
	t.Helper()
	configs := configsOf(256*unit.MiB, t.TempDir())
	tune := smallTuning(osFS{})
	tune.segmentBytes = 16 << 20
	r := startDisk(t, configs, tune)
	for i, size := range sizes {
		fillDisk(t, r.Disk, i, i+1, size)
	}
	r.stop(t)
	fs := &coldFS{bodyBuffers: map[*byte]bool{}}
	tune.fs = fs
	r = startDisk(t, configs, tune)
	t.Cleanup(func() { r.stop(t) })
	synctest.Wait()
	fs.takePrefetched()
	return r, fs
}

func TestColdLookupAsksTheDeviceOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sizes := []int{0, 1000, 64_000, bodyStartBytes, 300_000, BodyMax}
		r, fs := restartCold(t, sizes...)
		for i, size := range sizes {
			wantOneRequest := func(what string, open func(Key) (*Stored, error), bodyBytes int) {
				s, err := open(keyOf(r.Disk, i))
				if err != nil {
					t.Fatal(err)
				}
				s.Close()
				got := fs.takePrefetched()
				if len(got) != 1 || int(got[0].to-got[0].from) > bodyBytes+2*unitBytes {
					t.Errorf("%s of %d bytes: the device read %v, want one request for the head and %d bytes",
						what, size, got, bodyBytes)
				}
			}
			wantOneRequest("lookup", r.Open, min(size, bodyStartBytes))
			wantOneRequest("peek", r.peek, 0)
		}
	})
}

func TestReclaimReadsAllBodiesIntoOneBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sizes := []int{BodyMax, 100_000, 2*BodyMax + 200_000, 0, 300_000}
		r, fs := restartCold(t, append(sizes, BodyMax)...) // the last one has no hits, and leaves room for the others
		r.sealOpen(t)
		waitUntil(t, "all is written", r.allWritten)
		wantAll := func() {
			for i := range sizes {
				wantTag(t, r.Disk, keyOf(r.Disk, i), uint64(i+1)<<32)
			}
		}
		wantAll()
		wantAll()
		clear(fs.bodyBuffers)
		if !r.volumes[0].reclaimOldest(t.Context()) {
			t.Fatal("want a reclaimed segment")
		}
		if n := len(fs.bodyBuffers); n != 1 {
			t.Errorf("reclaim read the bodies into %d buffers, want 1", n)
		}
		wantAll()
	})
}

// A full tier keeps a few free pages for the next bodies. The size with the most free slots gives them up first.
func TestFullMemoryKeepsSomeFreePages(t *testing.T) {
	const budget, rareSize = 32 * unit.MiB, 520 << 10
	m := benchMemory(t, budget)
	hasher := NewHasher(1)
	body := make([]byte, BodyMax)
	fill := func(size int) {
		for i := range int(budget) / size {
			put(t, m, hasher.Key(fmt.Sprint(size, "/", i)), body[:size])
		}
	}
	put(t, m, hasher.Key("rare"), body[:rareSize])
	if err := m.Remove(hasher.Key("rare")); err != nil {
		t.Fatal(err)
	}
	fill(40_000)
	if n := len(m.slabs.pageClassFor(rareSize).freeResidentSlots); n != 1 {
		t.Errorf("the full tier has %d free slots with pages for the rare size, want 1", n)
	}
	fill(100_000) // frees many slots of the previous size
	if got, want := m.slabs.freeResidentBytes.Load(), int64(budget)/fragmentationDivisor+200_000; got > want {
		t.Errorf("%d bytes are in free slots, want at most %d", got, want)
	}
}

func TestFreePagesGiveWayIfNothingCanBeEvicted(t *testing.T) {
	const size = 100 << 10 // less than the tier keeps
	m := benchMemory(t, 8*unit.MiB)
	key := NewHasher(1).Key("a")
	put(t, m, key, make([]byte, size))
	if err := m.Remove(key); err != nil {
		t.Fatal(err)
	}
	if !m.reserve(m.budget.Load() - m.usedBytes.Load() + size) {
		t.Error("the tier is full, want it to give up its free pages")
	}
}
