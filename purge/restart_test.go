package purge

// restart_test.go tests the state that the log preserves, and the damage that it detects, across
// restarts.

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

func (m *memFS) segmentBytes() (size int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, f := range m.files {
		if strings.HasSuffix(name, segmentSuffix) {
			size += int64(len(f.data))
		}
	}
	return size
}

// kill simulates kill -9, and returns the file system that the next process finds.
func (n *testNode) kill() *memFS {
	next := n.tuning.fs.(*memFS).restart(false)
	n.stop()
	return next
}

func TestLogShrinksAcrossRestarts(t *testing.T) {
	for _, killed := range []bool{false, true} {
		fsys, disk := newMemFS(1), &fakeStore{}
		for start := range 21 {
			n := startNode(t, smallTuning(fsys), disk)
			if replayed := n.Stats().Replayed.Load(); replayed != 0 {
				t.Fatalf("start %d replays %d swept purges", start, replayed)
			}
			mustPurgeURLs(t, n, start, 1)
			n.cache.sweep()
			n.recordSweepProgress()
			receipts := n.List(ID{}, 100)
			if len(receipts) > n.tuning.receiptsMin {
				t.Fatalf("start %d: %d entries remain", start, len(receipts))
			}
			for _, r := range receipts {
				if r.State != Swept || !r.Counts.Counted {
					t.Fatalf("start %d: %+v", start, r)
				}
			}
			if !killed {
				n.stop()
			}
			fsys = n.kill()
		}
	}
}

// Earlier releases skipped a sweep record at the end of a segment, which left entries that no record
// lists. Such a log must still be trimmed.
func TestStuckLogShrinks(t *testing.T) {
	fsys, disk := newMemFS(1), &fakeStore{}
	n := startNode(t, smallTuning(fsys), disk)
	last := mustPurgeURLs(t, n, 0, 30)[29].Entry.Order
	n.cache.sweep()
	if err := n.runJob(t.Context(), func() error { return n.writeSweepRecord(last, 1, nil) }); err != nil {
		t.Fatal(err)
	}
	n = startNode(t, smallTuning(n.kill()), disk)
	n.recordSweepProgress()
	if s := n.Stats(); s.Replayed.Load() != 0 || s.Entries.Load() > 10 {
		t.Errorf("%d entries replayed, %d remain", s.Replayed.Load(), s.Entries.Load())
	}
}

func TestReplayCountsNoBytes(t *testing.T) {
	n := startNode(t, smallTuning(newMemFS(1)), &fakeStore{})
	mustPurgeURLs(t, n, 0, 30)
	fsys := n.kill()
	n = startNode(t, smallTuning(fsys), n.cache.disk)
	if s := n.Stats(); s.Replayed.Load() != 30 || s.Bytes.Load() != fsys.segmentBytes() {
		t.Errorf("%d replayed, %d bytes counted, %d in files", s.Replayed.Load(), s.Bytes.Load(), fsys.segmentBytes())
	}
}

// The store compares its directories with the swept order, so that order must not decrease when its
// sweep record is trimmed.
func TestSweptOrderSurvivesTrimming(t *testing.T) {
	n := startNode(t, smallTuning(newMemFS(1)), &fakeStore{})
	swept := mustPurgeURLs(t, n, 0, 1)[0].Entry.Order
	n.cache.sweep()
	n.recordSweepProgress()
	n = startNode(t, smallTuning(n.kill()), n.cache.disk)
	mustPurgeURLs(t, n, 1, 20)
	n.recordSweepProgress()
	n = startNode(t, smallTuning(n.kill()), n.cache.disk)
	if n.index[0].order <= swept || n.sweptOrder != swept {
		t.Errorf("the log begins at order %d, and is swept up to %d, want %d", n.index[0].order, n.sweptOrder, swept)
	}
}

// After a clean stop no write is incomplete, so a log that is shorter by any amount is lost.
func TestShorterLogAfterCleanStop(t *testing.T) {
	for _, purges := range []int{2, 10} { // one segment, and several
		whole := newMemFS(1)
		n := startNode(t, smallTuning(whole), &fakeStore{})
		mustPurgeURLs(t, n, 0, purges)
		n.stop()
		last := n.segments[len(n.segments)-1]
		for size := range last.size {
			fsys := whole.restart(false)
			f := fsys.files[segmentPath(testDir, last.sequence)]
			f.data = f.data[:size]
			again := startNode(t, smallTuning(fsys), &fakeStore{})
			if again.stop(); again.Stats().Lost.Load() != 1 || again.Incarnation() == n.Incarnation() {
				t.Fatalf("%d purges: %d of %d bytes are not noticed: %s", purges, size, last.size, again.logOutput)
			}
		}
	}
}

// With an older head, the log would drop its latest segments and repeat boot numbers.
func TestOlderHeadIsDetected(t *testing.T) {
	for starts := 1; starts <= 3; starts++ {
		n := startNode(t, smallTuning(newMemFS(1)), &fakeStore{})
		mustPurgeURLs(t, n, 0, 1)
		fsys := n.kill()
		older := fsys.copy().files[testDir+"/"+headName]
		for range starts {
			n = startNode(t, smallTuning(fsys), n.cache.disk)
			mustPurgeURLs(t, n, 0, 1)
			fsys = n.kill()
		}
		fsys.files[testDir+"/"+headName] = older
		if n = startNode(t, smallTuning(fsys), n.cache.disk); n.Stats().Lost.Load() != 1 {
			t.Errorf("a head that is %d starts old is not noticed", starts)
		}
	}
}

// A node must start even if writes to the log fail.
func TestStartOnUnwritableDisk(t *testing.T) {
	for _, op := range []string{"write", "sync", "syncdir"} {
		n := startNode(t, smallTuning(newMemFS(1)), &fakeStore{})
		mustPurgeURLs(t, n, 0, 3)
		boot, fsys := n.Boot(), n.kill()
		fsys.injectFault(failOn(syscall.ENOSPC, "", op))
		n = startNode(t, smallTuning(fsys), n.cache.disk)
		if _, err := n.purgeURL(urlOf(3)); !errors.Is(err, ErrNotDurable) || n.Stats().Replayed.Load() != 3 || n.Boot() <= boot {
			t.Fatalf("%s: %v, %d replayed in boot %d", op, err, n.Stats().Replayed.Load(), n.Boot())
		}
		fsys.injectFault(nil)
		n.recordSweepProgress() // the head is written without waiting for a purge
		boot, fsys = n.Boot(), n.kill()
		n = startNode(t, smallTuning(fsys), n.cache.disk)
		if n.Boot() <= boot || n.Stats().Lost.Load() != 0 || len(n.List(ID{}, 10)) != 3 {
			t.Errorf("%s: boot %d after %d: %s", op, n.Boot(), boot, n.logOutput)
		}
		fsys.injectFault(failOn(syscall.ENOSPC, "", op))
		n.stop()
		err := <-n.runErr
		if n.runErr <- err; err != nil {
			t.Errorf("%s: the stop fails: %v", op, err)
		}
	}
}

// Preflight must detect files that Open cannot open, so that a restart is refused before the handover.
func TestPreflight(t *testing.T) {
	for _, name := range []string{headName, segmentName(1)} {
		dir := filepath.Join(t.TempDir(), "purge")
		if err := Preflight(dir); err != nil {
			t.Fatal(err)
		}
		l, err := Open(Config{Dir: dir}, nil)
		if err != nil || l.Stats().Lost.Load() != 0 || l.Boot() != 1 {
			t.Fatalf("a new log after Preflight: %v", err)
		}
		path := filepath.Join(dir, name)
		if err := errors.Join(l.Close(), Preflight(dir), os.RemoveAll(path), os.Mkdir(path, 0o750)); err != nil {
			t.Fatal(err)
		}
		if err := Preflight(dir); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s cannot be opened: %v", name, err)
		}
	}
}

// A node's purge IDs ascend across a restart, even if its clock is set back.
func TestIDsAscendAcrossRestarts(t *testing.T) {
	n := startNode(t, smallTuning(newMemFS(1)), &fakeStore{})
	n.nextID(time.Now().Add(time.Hour))
	before := mustPurgeURLs(t, n, 0, 1)[0].ID
	n = startNode(t, smallTuning(n.kill()), n.cache.disk)
	if after := mustPurgeURLs(t, n, 1, 1)[0].ID; after.String() <= before.String() {
		t.Errorf("%v after %v", after, before)
	}
}
