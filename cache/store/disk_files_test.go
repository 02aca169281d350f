package store

import (
	"sync"
	"testing"
	"testing/synctest"
)

// stall makes an operation on a segment wait until resume is called.
func stall(fs *faultFS, operation, segment string) (resume func()) {
	resumed := make(chan struct{})
	fs.inject(func(op, path string) error {
		if op == operation && path == segment {
			<-resumed
		}
		return nil
	})
	return sync.OnceFunc(func() { close(resumed) })
}

// sealAndSettle seals the open segment, and waits until the store has nothing more to do.
func (r *runningStore) sealAndSettle(t *testing.T) {
	t.Helper()
	r.sealOpen(t)
	waitUntil(t, "all is written", r.allWritten)
	synctest.Wait()
}

// closeAllIdleFiles has closeLoop close whatever it may.
func (v *volume) closeAllIdleFiles() {
	synctest.Wait()
	v.files.open.Add(v.files.max)
	v.files.checkLimit()
	synctest.Wait()
	v.files.open.Add(-v.files.max)
}

func TestFilesAreClosedWhileAReclaimStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const segments = 24
		fs := newFaultFS(nil)
		r := startDisk(t, configsOf(64<<20, t.TempDir()), smallTuning(fs))
		defer r.stop(t)
		v := r.volumes[0]
		for n := range segments {
			mustPut(t, r.Disk, keyOf(r.Disk, n), uint64(n), 1)
			r.sealAndSettle(t)
		}
		resume := stall(fs, "remove", v.segments.all()[0].path)
		defer resume()
		v.noSpace.Store(true)
		waitUntil(t, "a reclaim has begun", func() bool { return v.stats.segmentsReclaimed.Load() > 0 })
		for n := 1; n < segments; n++ {
			wantTag(t, r.Disk, keyOf(r.Disk, n), uint64(n))
			synctest.Wait()
			if open := v.files.open.Load(); open > v.files.max {
				t.Fatalf("%d files are open after hits in %d segments, want at most %d", open, n, v.files.max)
			}
		}
	})
}

// A revalidated object has its head in a newer segment, so only the reclaim uses the segment with its body.
func TestReclaimKeepsItsFileOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const tag = 1 << 32
		fs := newFaultFS(nil)
		r := startDisk(t, configsOf(64<<20, t.TempDir()), smallTuning(fs))
		defer r.stop(t)
		v := r.volumes[0]
		popular := keyOf(r.Disk, 0)
		mustPut(t, r.Disk, popular, tag, 50_000)
		fillDisk(t, r.Disk, 1, 4, 50_000) // a reclaim reinserts only a part of a segment
		r.sealAndSettle(t)
		if err := r.Freshen(popular, testMeta(tag+1, 0)); err != nil {
			t.Fatal(err)
		}
		r.sealAndSettle(t)
		for range 2 {
			wantTag(t, r.Disk, popular, tag+1)
		}
		fs.inject(func(op, _ string) error {
			if op == "read" {
				v.closeAllIdleFiles()
			}
			return nil
		})
		if !v.reclaimOldest(t.Context()) {
			t.Fatal("want a reclaimed segment")
		}
		fs.inject(nil)
		if n := v.stats.readErrors.Load(); n > 0 {
			t.Errorf("%d read errors, want none", n)
		}
		wantTag(t, r.Disk, popular, tag+1)
	})
}

func TestSyncKeepsItsFileOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := newFaultFS(nil)
		r := startDisk(t, configsOf(64<<20, t.TempDir()), smallTuning(fs))
		defer r.stop(t)
		v := r.volumes[0]
		mustPut(t, r.Disk, keyOf(r.Disk, 0), 1, 1)
		resume := stall(fs, "sync", v.segments.all()[0].path)
		defer resume()
		r.sealAndSettle(t)
		v.closeAllIdleFiles()
		resume()
		synctest.Wait()
		if n := v.stats.syncErrors.Load(); n > 0 {
			t.Errorf("%d sync errors, want none", n)
		}
	})
}
