package purge

// corner_cases_test.go tests rare cases that need a specific sequence of events.

import (
	"strings"
	"syscall"
	"testing"
	"time"
)

// LastSweptBoot survives restarts, even after the segment with the sweep record is trimmed.
func TestLastSweptBoot(t *testing.T) {
	fsys, disk := newMemFS(1), &fakeStore{}
	next := func(n *testNode) *testNode {
		n.stop()
		fsys = fsys.restart(true)
		return startNode(t, smallTuning(fsys), disk)
	}
	n := startNode(t, smallTuning(fsys), disk)
	mustPurgeURLs(t, n, 0, 3)
	if n.LastSweptBoot() != 0 {
		t.Errorf("%d before any sweep", n.LastSweptBoot())
	}
	n.cache.sweep()
	n.recordSweepProgress()
	first := n.Boot()
	n = next(n)
	if n.LastSweptBoot() != first {
		t.Errorf("%d, but %d noted the sweep", n.LastSweptBoot(), first)
	}
	mustPurgeURLs(t, n, 0, 30)
	n.recordSweepProgress() // nothing is swept in this boot, but segments are trimmed
	if n.segments[0].sequence == 1 {
		t.Fatal("the segment with the note is still there")
	}
	n = next(n)
	if n.LastSweptBoot() != first {
		t.Errorf("%d after the note has gone, want %d", n.LastSweptBoot(), first)
	}
	n.cache.sweep()
	n.recordSweepProgress()
	third := n.Boot()
	noted := n.segments[len(n.segments)-1].sequence
	fsys.injectFault(failOn(syscall.EIO, segmentSuffix, "write")) // forces a new segment
	if _, err := n.purgeURL(urlOf(0)); err == nil {
		t.Fatal("it was written")
	}
	fsys.injectFault(nil)
	mustPurgeURLs(t, n, 0, 30)
	n.recordSweepProgress()
	if n.segments[0].sequence <= noted {
		t.Fatal("the segment with the second note is still there")
	}
	n = next(n)
	if n.LastSweptBoot() != third {
		t.Errorf("%d, but %d noted the last sweep", n.LastSweptBoot(), third)
	}
}

// Entry numbers are not reused, even after all segments with entries are trimmed.
func TestNumbersWithoutSegments(t *testing.T) {
	fsys, disk := newMemFS(1), &fakeStore{}
	tune := smallTuning(fsys)
	tune.receiptTTL = -time.Hour
	n := startNode(t, tune, disk)
	mustPurgeURLs(t, n, 0, 1)
	n.cache.sweep()
	n.recordSweepProgress()
	writes := 0
	fsys.injectFault(func(op, path string) error { // fail all segment writes except a new segment's header
		if op == "write" && strings.HasSuffix(path, segmentSuffix) {
			if writes++; writes != 2 {
				return syscall.EIO
			}
		}
		return nil
	})
	for range 2 {
		if _, err := n.purgeURL(urlOf(1)); err == nil {
			t.Fatal("it was written")
		}
	}
	fsys.injectFault(nil)
	n.recordSweepProgress()
	if len(n.index) != 0 || len(n.segments) != 1 {
		t.Fatalf("%d entries in %d segments", len(n.index), len(n.segments))
	}
	n.stop()
	tune.fs = fsys.restart(true)
	retired := n.sourceID
	n = startNode(t, tune, disk)
	if r := mustPurgeURLs(t, n, 1, 1)[0]; r.Entry.Log == retired || n.durableNumber(retired) != 1 || n.firstLocalNumber != 2 || n.Stats().Lost.Load() != 0 {
		t.Errorf("%v is entry %d; %s", r.Entry.EntryID, n.firstLocalNumber, n.logOutput)
	}
}

// Frames missing from the end of the log are detected if the head has counted them.
func TestTruncatedLogIsDetected(t *testing.T) {
	fsys, disk := newMemFS(1), &fakeStore{}
	n := startNode(t, smallTuning(fsys), disk)
	mustPurgeURLs(t, n, 0, 20)
	n.cache.sweep()
	n.recordSweepProgress()
	mustPurgeURLs(t, n, 0, 1)
	n.stop()
	last := n.segments[len(n.segments)-1]
	n = startNode(t, smallTuning(fsys.restart(true)), disk) // this start saves the entry count in the head
	n.stop()
	next := n.tuning.fs.(*memFS).restart(true)
	next.files[segmentPath(testDir, last.sequence)].data = next.files[segmentPath(testDir, last.sequence)].data[:segmentHeaderBytes+1]
	n = startNode(t, smallTuning(next), disk)
	if n.Stats().Lost.Load() != 1 {
		t.Error("not noticed")
	}
}

// A damaged entry yields no receipt, rather than a wrong one.
func TestDamagedReceipt(t *testing.T) {
	fsys := newMemFS(1)
	n := startNode(t, smallTuning(fsys), &fakeStore{})
	id := mustPurgeURLs(t, n, 0, 1)[0].ID
	r := n.index[0]
	fsys.mu.Lock()
	fsys.files[segmentPath(testDir, 1)].data[r.offset+3] ^= 1
	fsys.mu.Unlock()
	if _, ok := n.Receipt(id); ok || n.Stats().Errors.Load() != 1 || !strings.Contains(n.logOutput.String(), "is damaged") {
		t.Errorf("%v; %s", ok, n.logOutput)
	}
}

// A key that is reused after a failed purge is kept for its full lifetime.
func TestKeyUsedAgain(t *testing.T) {
	var k idempotencyKeys
	var stats Stats
	tune := defaultTuning
	key, now := [16]byte{1}, time.Now()
	failed := &pendingPurge{entry: Entry{Key: key}, err: ErrNotDurable}
	k.add(key, &keyUse{pending: failed}, now, &tune, &stats)
	k.finish(failed)
	later := now.Add(time.Hour)
	k.add(key, &keyUse{id: ID{1}}, later, &tune, &stats)
	k.expire(now.Add(tune.keyTTL+time.Minute), &tune)
	if k.uses[key] == nil {
		t.Error("gone with the first use")
	}
	k.expire(later.Add(tune.keyTTL+time.Minute), &tune)
	if k.uses[key] != nil || k.expiryQueue != nil {
		t.Error("still there")
	}
}
