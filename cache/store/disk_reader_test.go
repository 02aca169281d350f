package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/internal/diskwait"
)

// openDiskOnFaultFS returns a running store on a faultFS, with n objects of the given size on disk
// only. Their keys are their numbers.
func openDiskOnFaultFS(t *testing.T, n, size int) (*tieredFixture, *faultFS) {
	t.Helper()
	b, fs := openTiered(t, t.TempDir()).claim(t, 1, 0), newFaultFS(rand.New(rand.NewPCG(1, 1)))
	b.disk.volumes[0].tuning.fs = fs
	b.start(t)
	for i := range n {
		mustPut(t, b.disk, b.Hasher().Key(fmt.Sprint(i)), uint64(i+1)<<32, size)
	}
	waitUntil(t, "all is written", b.disk.allWritten)
	return b, fs
}

// stall empties the page cache and blocks all reads until resume is called.
func (f *faultFS) stall() (blocked *atomic.Int64, resume func()) {
	blocked, resumed := new(atomic.Int64), make(chan struct{})
	f.pageCacheEmpty.Store(true)
	f.inject(func(op, _ string) error {
		if op == "read" {
			blocked.Add(1)
			<-resumed
		}
		return nil
	})
	return blocked, sync.OnceFunc(func() { f.pageCacheEmpty.Store(false); close(resumed); synctest.Wait() })
}

// A stalled disk blocks a limited number of threads. Every lookup misses within the timeout, whether or
// not its head is cached.
func TestStalledDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const objects = 300
		b, fs := openDiskOnFaultFS(t, objects, 1000)
		key := func(i int) Key { return b.Hasher().Key(fmt.Sprint(i)) }
		for i := 0; i < objects; i += 2 {
			s, err := b.disk.Open(key(i))
			if err != nil {
				t.Fatal(err)
			}
			b.disk.cacheHead(s)
			s.Close()
		}
		b.disk.headCache.cache.Wait()
		s, ok := b.LookupFile(key(0), BodyMax)
		if s.Close(); !ok {
			t.Fatal("no inline hit from the page cache")
		}
		blocked, resume := fs.stall()
		defer resume()
		if s, ok := b.LookupFile(key(0), BodyMax); ok {
			s.Close()
			t.Error("an inline hit that would wait for the disk")
		}
		began := time.Now()
		for range 2 { // the second round does not wait
			var all sync.WaitGroup
			for i := range objects {
				all.Go(func() {
					if _, err := b.Open(key(i)); !errors.Is(err, ErrNotFound) || time.Since(began) != lookupTimeout {
						t.Errorf("object %d: %v after %v", i, err, time.Since(began))
					}
				})
			}
			all.Wait()
		}
		if timeouts := b.Stats().Disk.Directories[0].ReadTimeouts; blocked.Load() != diskwait.ThreadsMax || timeouts != 2*objects {
			t.Errorf("%d threads, %d timeouts", blocked.Load(), timeouts)
		}
		resume()
		for i := range objects {
			wantTag(t, b.disk, key(i), uint64(i+1)<<32)
		}
	})
}

// Reads of cached pages can wait too, for the file's lock. They block a limited number of threads, and
// then lookups miss.
func TestStalledDiskLimitsCachedReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, fs, lookup := lookupOnDisk(t, 1000)
		s := lookup()
		defer s.Close()
		pc := s.src.(*diskBody).pieces[0]
		pc.seg.verifiedRanges.add(pc.off, pc.off+1000)
		blocked, resume := fs.stall()
		defer resume()
		fs.pageCacheEmpty.Store(false)
		limit := cachedReadLimit() + diskwait.ThreadsMax
		for range 3 * limit {
			go func() { _, _ = s.ReadAt(make([]byte, 1000), 0) }()
		}
		synctest.Wait()
		if _, ok := b.Load(s); ok {
			t.Error("Load succeeded, want a refusal")
		}
		key, began := b.Hasher().Key("0"), time.Now()
		if inline, ok := b.LookupFile(key, BodyMax); ok {
			inline.Close()
			t.Error("LookupFile returned a hit, want a miss")
		}
		if _, err := b.Open(key); !errors.Is(err, ErrNotFound) || time.Since(began) != lookupTimeout {
			t.Errorf("Open returned %v after %v, want a miss after %v", err, time.Since(began), lookupTimeout)
		}
		if _, err := s.SendNow(writableConn{}, 0, 1000); !errors.Is(err, errReadTimeout) {
			t.Errorf("sendfile returned %v, want a timeout", err)
		}
		if got := blocked.Load(); got != limit {
			t.Errorf("%d threads are blocked, want %d", got, limit)
		}
		resume()
		wantTag(t, b.disk, key, 1<<32)
		if got := b.disk.volumes[0].reader.cachedReads.Load(); got != 0 {
			t.Errorf("%d reads are still counted, want 0", got)
		}
	})
}

// Reads from the page cache do not queue behind those that need the disk.
func TestCachedReadsNeedNoSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := openDiskOnFaultFS(t, 1, 1000)
		for range diskwait.ThreadsMax {
			b.disk.volumes[0].reader.slots.Take(0)
			defer b.disk.volumes[0].reader.slots.Release()
		}
		wantTag(t, b.disk, b.Hasher().Key("0"), 1<<32)
	})
}

// A read that updates the access time waits for the journal, even if its pages are cached.
func TestSegmentsAreReadWithoutAccessTimes(t *testing.T) {
	f, err := osFS{}.create(filepath.Join(t.TempDir(), "segment"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if flags, err := unix.FcntlInt(f.(*osFile).Fd(), unix.F_GETFL, 0); err != nil || flags&unix.O_NOATIME == 0 {
		t.Errorf("the file has the flags %#x (%v), want O_NOATIME among them", flags, err)
	}
}

// writableConn is a socket that is always ready, and whose descriptor is invalid.
type writableConn struct{ syscall.RawConn }

func (writableConn) Write(f func(uintptr) bool) error { f(^uintptr(0)); return nil }

// Reads within a response, sendfile and the sweep share the limit with lookups.
func TestStalledDiskLimitsAllReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, fs := openDiskOnFaultFS(t, 1, 1000)
		s, err := b.disk.Open(b.Hasher().Key("0"))
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		pc := s.src.(*diskBody).pieces[0]
		pc.seg.verifiedRanges.add(pc.off, pc.off+1000)
		blocked, resume := fs.stall()
		defer resume()
		read := func() error { _, err := s.ReadAt(make([]byte, 1000), 0); return err }
		for range diskwait.ThreadsMax {
			go read()
		}
		synctest.Wait()
		keep := func(m *Meta) *Meta { return m }
		for name, do := range map[string]func() error{
			"read":     read,
			"sendfile": func() error { _, err := s.SendNow(writableConn{}, 0, 1000); return err },
			"sweep":    func() error { return b.Sweep(t.Context(), Sweep{Memory: metaOnly(keep), Disk: keep, Order: 1 << 60}) },
		} {
			began := time.Now()
			if err := do(); !errors.Is(err, errReadTimeout) || time.Since(began) != diskwait.Timeout || blocked.Load() != diskwait.ThreadsMax {
				t.Errorf("%s: %v after %v, with %d threads", name, err, time.Since(began), blocked.Load())
			}
		}
	})
}

// If the disk is too slow to replace a header, the old one must not stay: it may be soft-purged.
func TestFreshenOnStalledDiskDeletesTheCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, fs := openDiskOnFaultFS(t, 1, 1000)
		key := b.Hasher().Key("0")
		s, err := b.OpenAndPromote(key)
		if err != nil {
			t.Fatal(err)
		}
		s.Close()
		_, resume := fs.stall()
		defer resume()
		if err := b.Freshen(key, testMeta(1<<32|1, 1000)); err != nil {
			t.Error(err)
		}
		resume()
		wantNone(t, b.disk, key)
	})
}

// A sweep spends under 2 % of its time waiting for the disk, unless it must hurry.
func TestSweepIsPacedByDiskTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const objects, each = 50, 8 * time.Millisecond
		b, fs := openDiskOnFaultFS(t, objects, 2*denseRecordBytes)
		var reads atomic.Int64
		fs.pageCacheEmpty.Store(true)
		fs.inject(func(op, _ string) error {
			if op == "read" && reads.Add(1)%2 == 1 { // the second read of a head finds it cached
				time.Sleep(each)
			}
			return nil
		})
		keep := func(m *Meta) *Meta { return m }
		for _, hurry := range []bool{false, true} {
			began := time.Now()
			if err := b.Sweep(t.Context(), Sweep{Memory: metaOnly(keep), Disk: keep, Order: 1 << 60, Hurry: func() bool { return hurry }}); err != nil {
				t.Fatal(err)
			}
			share := float64(objects*each) / float64(time.Since(began))
			if hurry && share < 0.9 || !hurry && (share >= 0.02 || share < 0.015) {
				t.Errorf("hurry %v: %.1f %% of the disk's time", hurry, 100*share)
			}
		}
	})
}

// Header rewrites, as after a soft purge, are throttled too, even for objects in memory and with a warm
// page cache. Each change is reported once, even if the object leaves memory between the two sweeps.
func TestSweepPacesNewHeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const objects, inMemory, syncTime = 3 * unsyncedHeadersMax, 100, 50 * time.Millisecond
		b, fs := openDiskOnFaultFS(t, objects, 10)
		var purged atomic.Bool
		filter := func(m *Meta) *Meta {
			if !purged.Load() {
				return m
			}
			return markStale(m)
		}
		b.SetCheck(filter)
		key := func(i int) Key { return b.Hasher().Key(fmt.Sprint(i)) }
		for i := range inMemory {
			s, err := b.OpenAndPromote(key(i))
			if err != nil {
				t.Fatal(err)
			}
			s.Close()
		}
		var reads, syncs atomic.Int64
		fs.inject(func(op, path string) error {
			if op == "read" {
				reads.Add(1)
			} else if op == "sync" && strings.HasSuffix(path, ".seg") {
				syncs.Add(1)
				time.Sleep(syncTime)
			}
			return nil
		})
		changes := 0
		count := func(m *Meta) *Meta {
			newMeta := filter(m)
			if newMeta != m {
				changes++
			}
			return newMeta
		}
		purged.Store(true)
		if err := b.Sweep(t.Context(), Sweep{Memory: metaOnly(count)}); err != nil || changes != inMemory || reads.Load() > 0 {
			t.Fatalf("the sweep of memory made %d changes and %d reads: %v", changes, reads.Load(), err)
		}
		_ = b.memory.Remove(key(0))
		began := time.Now()
		if err := b.Sweep(t.Context(), Sweep{Memory: metaOnly(count), Disk: count, Order: 1 << 60}); err != nil || changes != objects {
			t.Fatalf("%d changes: %v", changes, err)
		}
		const diskTime = objects / unsyncedHeadersMax * syncTime * 7 / 4 // with the writes in the background
		if took := time.Since(began); took < 50*diskTime {
			t.Errorf("%d syncs in %v, want at least %v", syncs.Load(), took, 50*diskTime)
		}
		for i := range objects {
			s, err := b.disk.Open(key(i))
			if err != nil || s.Meta().FreshUntil != 1 {
				t.Fatalf("object %d has its old header on disk: %v", i, err)
			}
			s.Close()
		}
	})
}

// markStale is the check of a soft purge of everything.
func markStale(m *Meta) *Meta {
	if m.FreshUntil == 1 {
		return m
	}
	stale := *m
	stale.FreshUntil = 1
	return &stale
}

func TestSweepResumesSoonAfterStalledSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stall, limit = 30 * time.Second, 5 * time.Minute
		b, fs := openDiskOnFaultFS(t, unsyncedHeadersMax, 10)
		fs.inject(func(op, path string) error {
			if op == "sync" && strings.HasSuffix(path, ".seg") {
				time.Sleep(stall)
			}
			return nil
		})
		began := time.Now()
		err := b.Sweep(t.Context(), Sweep{Memory: metaOnly(markStale), Disk: markStale, Order: 1 << 60})
		if took := time.Since(began); err != nil || took < 2*stall || took > limit {
			t.Errorf("the sweep took %v with error %v, want %v to %v", took, err, 2*stall, limit)
		}
		fs.inject(nil)
	})
}

func TestSweepLimitsItsWaitForHeaders(t *testing.T) {
	for writeTime, wantTimeouts := range map[time.Duration]int64{100 * time.Millisecond: 0, time.Minute: 1} {
		synctest.Test(t, func(t *testing.T) {
			b, fs := openDiskOnFaultFS(t, 10, 10)
			fs.inject(func(op, path string) error {
				if op == "write" && strings.HasSuffix(path, ".seg") {
					time.Sleep(writeTime)
				}
				return nil
			})
			began := time.Now()
			err := b.Sweep(t.Context(), Sweep{Memory: metaOnly(markStale), Disk: markStale, Order: 1 << 60})
			const limit = 2 * headerFlushTimeout
			if took := time.Since(began); err != nil || took > limit {
				t.Errorf("writes of %v: the sweep took %v with error %v, want at most %v", writeTime, took, err, limit)
			}
			if timeouts := b.Stats().Disk.Directories[0].HeaderFlushTimeouts; timeouts != wantTimeouts {
				t.Errorf("writes of %v: %d timeouts, want %d", writeTime, timeouts, wantTimeouts)
			}
			fs.inject(nil)
			time.Sleep(writeTime) // lets the stalled write end before the store stops
		})
	}
}

// cachedBytes returns how much of the files the page cache holds, after trying to evict them if evict is set.
func cachedBytes(t *testing.T, paths []string, evict bool) (total int64) {
	t.Helper()
	for _, path := range paths {
		plain, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		f := newOSFile(plain)
		if evict {
			err = errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
		}
		for off := int64(0); off < segmentMax; off += int64(os.Getpagesize()) {
			if f.cached(off, 1) {
				total += int64(os.Getpagesize())
			}
		}
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
	}
	return total
}

// A cold hit reads little more than its own record.
func TestColdHitReadsOnlyItsRecord(t *testing.T) {
	for _, size := range []int{100_000, 700_000} {
		synctest.Test(t, func(t *testing.T) { // so that a busy disk causes no timeout
			const objects, every = 20, 5
			dir := t.TempDir()
			r := startDisk(t, configsOf(8<<30, dir), defaultTuning)
			defer r.stop(t)
			fillDisk(t, r.Disk, 0, objects, size)
			waitUntil(t, "all is written", r.allWritten)
			files := segmentFiles(t, dir)
			if cachedBytes(t, files, false) == 0 || cachedBytes(t, files, true) > 0 {
				t.Skip("this file system's page cache cannot be inspected or emptied")
			}
			for i := 0; i < objects; i += every {
				wantTag(t, r.Disk, keyOf(r.Disk, i), uint64(i+1)<<32)
			}
			sent := int64(size * objects / every)
			if read := cachedBytes(t, files, false); read > sent*12/10+objects/every*2*(int64(os.Getpagesize())-4<<10) {
				t.Errorf("objects of %d bytes: read %d bytes to send %d", size, read, sent)
			}
		})
	}
}
