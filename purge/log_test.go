package purge

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"edgecdn/cache/purged"
)

func TestMain(m *testing.M) { verifyNoLeaks(m) }

// failOn returns a fault that fails the given operations on paths that contain part.
func failOn(err error, part string, ops ...string) func(op, path string) error {
	return func(op, path string) error {
		if slices.Contains(ops, op) && strings.Contains(path, part) {
			return err
		}
		return nil
	}
}

func mustPurgeURLs(t *testing.T, n *testNode, from, count int) (all []Receipt) {
	t.Helper()
	for i := range count {
		r, err := n.purgeURL(urlOf(from + i))
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, r)
	}
	return all
}

func paths(all []Receipt) (names []string) {
	for _, r := range all {
		for _, url := range r.Targets {
			names = append(names, strings.TrimPrefix(url, "https://www.example.com"))
		}
	}
	return names
}

func TestReceiptsSurviveRestart(t *testing.T) {
	fsys, disk := newMemFS(1), &fakeStore{}
	n := startNode(t, smallTuning(fsys), disk)
	mustPurgeURLs(t, n, 0, 30)
	n.stop()
	retired := n.sourceID
	n = startNode(t, smallTuning(fsys.restart(true)), disk)
	mustPurgeURLs(t, n, 30, 3)
	if n.Stats().Replayed.Load() != 30 {
		t.Errorf("%d replayed", n.Stats().Replayed.Load())
	}
	all := n.List(ID{}, 100)
	if len(all) != 33 {
		t.Fatalf("%d receipts", len(all))
	}
	for i, r := range all {
		want := EntryID{retired, uint64(33 - i)}
		if i < 3 {
			want = EntryID{n.sourceID, uint64(3 - i)}
		}
		if r.Entry.EntryID != want || r.Targets[0] != urlOf(32-i) {
			t.Errorf("receipt %d is of %v %v, want place %v", i, r.Entry.EntryID, r.Targets, want)
		}
		if i > 0 && (all[i-1].ID.String() <= r.ID.String() || all[i-1].Entry.Order <= r.Entry.Order) {
			t.Errorf("%v %d and %v %d are out of order", all[i-1].ID, all[i-1].Entry.Order, r.ID, r.Entry.Order)
		}
	}
	if boot := all[0].Entry.Order >> 40; boot != n.Boot() || n.Boot() < 2 {
		t.Errorf("order of boot %d in boot %d", boot, n.Boot())
	}
	// The next page continues without a gap.
	page := n.List(all[9].ID, 5)
	if diff := cmp.Diff(paths(all[10:15]), paths(page)); diff != "" {
		t.Error(diff)
	}
	for _, r := range all {
		got, ok := n.Receipt(r.ID)
		if diff := cmp.Diff(r, got); !ok || diff != "" {
			t.Errorf("receipt of %v: %v %s", r.ID, ok, diff)
		}
	}
	if _, ok := n.Receipt(ID{1}); ok {
		t.Error("a receipt of what was never made")
	}
}

// The leftovers of a failed write or sync are ignored, even if truncating them fails. The log accepts
// purges again once the disk recovers.
func TestFailedWrites(t *testing.T) {
	for _, ops := range [][]string{{"sync", "truncate"}, {"write", "truncate"}, {"sync"}, {"write"}, {"sync", "create"}} {
		for _, errno := range []error{syscall.ENOSPC, syscall.EIO} {
			t.Run(strings.Join(ops, "+")+" "+errno.Error(), func(t *testing.T) {
				fsys, disk := newMemFS(1), &fakeStore{}
				n := startNode(t, smallTuning(fsys), disk)
				mustPurgeURLs(t, n, 0, 2)
				n.cache.store(urlOf(7), 1)
				fsys.injectFault(failOn(errno, segmentSuffix, ops...))
				for range 3 {
					if _, err := n.purgeURL(urlOf(7)); !errors.Is(err, ErrNotDurable) {
						t.Fatalf("%v, want ErrNotDurable", err)
					}
				}
				if logged := strings.Count(n.logOutput.String(), "level=ERROR"); logged != 1 {
					t.Errorf("told %d times: %s", logged, n.logOutput)
				}
				if served := n.cache.servedVersions(urlOf(7)); served != nil {
					t.Error("not applied")
				}
				fsys.injectFault(nil)
				before := n.segments[len(n.segments)-1].sequence
				mustPurgeURLs(t, n, 2, 2)
				if now := n.segments[len(n.segments)-1].sequence; now == before {
					t.Error("a file whose sync failed is written to again")
				}
				want := []string{"/3", "/2", "/1", "/0"}
				if diff := cmp.Diff(want, paths(n.List(ID{}, 10))); diff != "" {
					t.Error(diff)
				}
				n.stop()
				n = startNode(t, smallTuning(fsys.restart(false)), disk)
				if diff := cmp.Diff(want, paths(n.List(ID{}, 10))); diff != "" || n.Stats().Lost.Load() != 0 {
					t.Errorf("after a restart: %s%s", diff, n.logOutput)
				}
			})
		}
	}
}

// A torn last frame is discarded and counted, and the log continues after it.
func TestTornTail(t *testing.T) {
	tune := smallTuning(nil)
	tune.segmentBytes = 1 << 20
	tune.fs = newMemFS(1)
	n := startNode(t, tune, &fakeStore{})
	mustPurgeURLs(t, n, 0, 5)
	before := n.segments[0].size
	mustPurgeURLs(t, n, 5, 1)
	whole := n.kill()
	name := segmentPath(testDir, n.segments[0].sequence)
	for cut := before; cut < int64(len(whole.files[name].data)); cut++ {
		fsys := whole.restart(false)
		fsys.files[name].data = fsys.files[name].data[:cut]
		tune.fs = fsys
		disk := &fakeStore{logIncarnation: n.Incarnation()}
		n := startNode(t, tune, disk)
		if n.Stats().Lost.Load() != 0 || int64(n.Stats().TornBytes.Load()) != cut-before {
			t.Fatalf("cut at %d of %d: %d bytes torn; %s", cut, before, n.Stats().TornBytes.Load(), n.logOutput)
		}
		mustPurgeURLs(t, n, 6, 1)
		if diff := cmp.Diff([]string{"/6", "/4", "/3", "/2", "/1", "/0"}, paths(n.List(ID{}, 10))); diff != "" {
			t.Fatal(diff)
		}
		n.stop()
	}
}

// After a clean stop, damage anywhere in the log or a missing file is detected. A new log is started
// and the store is emptied.
func TestLostLog(t *testing.T) {
	whole := newMemFS(1)
	disk := &fakeStore{}
	n := startNode(t, smallTuning(whole), disk)
	mustPurgeURLs(t, n, 0, 12)
	n.stop()
	if len(n.segments) < 3 {
		t.Fatalf("%d segments", len(n.segments))
	}
	check := func(what string, fsys *memFS) {
		t.Helper()
		again := startNode(t, smallTuning(fsys), &fakeStore{logIncarnation: n.Incarnation(), objectsByURL: map[string][]object{"x": nil}})
		defer again.stop()
		if again.Incarnation() == n.Incarnation() || again.Stats().Lost.Load() != 1 || len(again.cache.disk.objectsByURL) != 0 {
			t.Errorf("%s: not noticed", what)
		}
		if !strings.Contains(again.logOutput.String(), "level=ERROR msg=\"the purge log is lost") {
			t.Errorf("%s: not said: %s", what, again.logOutput)
		}
		if again.Boot() <= n.Boot() && what != "head" {
			t.Errorf("%s: boot %d after %d", what, again.Boot(), n.Boot())
		}
		mustPurgeURLs(t, again, 0, 3)
		again.stop()
		third := startNode(t, smallTuning(fsys.restart(true)), again.cache.disk)
		defer third.stop()
		if third.Incarnation() != again.Incarnation() || len(third.List(ID{}, 10)) != 3 {
			t.Errorf("%s: the new log does not last", what)
		}
	}
	flips := 0
	for name, f := range whole.files {
		if !strings.HasSuffix(name, segmentSuffix) {
			continue
		}
		fsys := whole.restart(false)
		delete(fsys.files, name)
		check("missing "+name, fsys)
		for at := 0; at < len(f.data); at += 7 {
			if at > 42 && at < 60 {
				continue // header padding
			}
			fsys := whole.restart(false)
			fsys.files[name].data[at] ^= 4
			check(name+" flipped", fsys)
			flips++
		}
	}
	if flips < 100 {
		t.Errorf("%d bits flipped", flips)
	}
	fsys := whole.restart(false)
	delete(fsys.files, testDir+"/"+headName)
	check("head", fsys)
}

// Corruption before the last frame of the last segment counts as damage, not as a torn write.
func TestDamagedMiddleOfTail(t *testing.T) {
	tune := smallTuning(newMemFS(1))
	tune.segmentBytes = 1 << 20
	n := startNode(t, tune, &fakeStore{})
	mustPurgeURLs(t, n, 0, 5)
	last := n.index[4].offset - 20 // an offset before the last frame
	n.stop()
	for at := int64(segmentHeaderBytes); at < last; at++ {
		fsys := tune.fs.(*memFS).restart(false)
		fsys.files[segmentPath(testDir, 1)].data[at] ^= 1
		again := tune
		again.fs = fsys
		m := startNode(t, again, &fakeStore{})
		if m.Stats().Lost.Load() != 1 {
			t.Fatalf("a bit at %d", at)
		}
		m.stop()
	}
}

// If one head slot is corrupt, the other is used, and no boot number is repeated.
func TestHeadSlots(t *testing.T) {
	for slot := range headSlots {
		fsys, disk := newMemFS(1), &fakeStore{}
		n := startNode(t, smallTuning(fsys), disk)
		mustPurgeURLs(t, n, 0, 12)
		n.stop()
		next := fsys.restart(false)
		next.files[testDir+"/"+headName].data[slot*headSlotBytes+30] ^= 1
		m := startNode(t, smallTuning(next), disk)
		if m.Boot() <= n.Boot() {
			t.Errorf("slot %d: boot %d after %d", slot, m.Boot(), n.Boot())
		}
		if m.Stats().Lost.Load() != 0 || len(m.List(ID{}, 20)) != 12 {
			t.Errorf("slot %d: %s", slot, m.logOutput)
		}
		m.stop()
	}
}

// Purges that arrive while one is being synced share the next sync.
func TestGroupCommit(t *testing.T) {
	fsys := newMemFS(1)
	n := startNode(t, smallTuning(fsys), &fakeStore{})
	mustPurgeURLs(t, n, 0, 1)
	hold, entered := make(chan struct{}), make(chan struct{}, 100)
	fsys.blockSyncs(entered, hold)
	var wg sync.WaitGroup
	wg.Go(func() { mustPurgeURLs(t, n, 0, 1) })
	<-entered
	for i := range 50 {
		wg.Go(func() { mustPurgeURLs(t, n, i, 1) })
	}
	waitFor(t, func() bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		return len(n.queue) == 50
	})
	syncs := n.Stats().Syncs.Load()
	close(hold)
	wg.Wait()
	if n := n.Stats().Syncs.Load() - syncs; n > 2 {
		t.Errorf("%d syncs for 51 purges", n)
	}
	if got := len(n.List(ID{}, 100)); got != 52 {
		t.Errorf("%d receipts", got)
	}
}

func TestLimits(t *testing.T) {
	wantErr := func(t *testing.T, n *testNode, want error) {
		t.Helper()
		if _, err := n.purgeURL(urlOf(0)); !errors.Is(err, want) {
			t.Errorf("%v, want %v", err, want)
		}
	}
	// A purge that finds no space waits for the sweep.
	inSimulatedTime := func(name string, test func(*testing.T)) {
		t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
	}
	inSimulatedTime("unswept", func(t *testing.T) {
		tune := smallTuning(newMemFS(1))
		tune.unsweptEntriesMax = 3
		tune.reserveUnits = 0
		n := startNode(t, tune, &fakeStore{})
		mustPurgeURLs(t, n, 0, 3)
		order := n.cache.order
		wantErr(t, n, ErrFull)
		if n.cache.order != order || n.Stats().Full.Load() != 1 {
			t.Error("it was applied, or not counted")
		}
		n.cache.sweep()
		n.recordSweepProgress()
		mustPurgeURLs(t, n, 0, 3)
	})
	inSimulatedTime("bytes", func(t *testing.T) {
		tune := smallTuning(newMemFS(1))
		tune.logBytes = 4000
		tune.reserveUnits = 0
		tune.receiptsMin = 1000
		n := startNode(t, tune, &fakeStore{})
		for n.Stats().Full.Load() == 0 {
			_, _ = n.purgeURL(urlOf(0))
		}
		n.cache.sweep()
		n.recordSweepProgress()
		if n.Stats().ReceiptsEarly.Load() == 0 || n.Stats().Bytes.Load() > 3000 {
			t.Errorf("%d receipts left early, %d bytes stay", n.Stats().ReceiptsEarly.Load(), n.Stats().Bytes.Load())
		}
		mustPurgeURLs(t, n, 0, 3)
	})
	t.Run("pending", func(t *testing.T) {
		tune := smallTuning(newMemFS(1))
		tune.pendingMax = 2
		n := startNode(t, tune, &fakeStore{})
		n.cache.unblockPurge = make(chan struct{})
		var wg sync.WaitGroup
		for i := range 2 {
			wg.Go(func() { mustPurgeURLs(t, n, i, 1) })
		}
		waitFor(t, func() bool { return n.Stats().Pending.Load() == 2 })
		wantErr(t, n, ErrBusy)
		close(n.cache.unblockPurge)
		wg.Wait()
		wantErr(t, n, nil)
	})
	t.Run("turns", func(t *testing.T) {
		tune := smallTuning(newMemFS(1))
		tune.applyLockTimeout = time.Millisecond
		n := startNode(t, tune, &fakeStore{})
		n.cache.unblockPurge = make(chan struct{})
		var wg sync.WaitGroup
		wg.Go(func() { mustPurgeURLs(t, n, 0, 1) })
		waitFor(t, func() bool { return len(n.applyLock) == 1 })
		wantErr(t, n, ErrBusy)
		close(n.cache.unblockPurge)
		wg.Wait()
		wantErr(t, n, nil)
		if n.Stats().Pending.Load() != 0 || n.pendingBytes != 0 {
			t.Error("something is still pending")
		}
	})
	t.Run("the cache's table", func(t *testing.T) {
		n := startNode(t, smallTuning(newMemFS(1)), &fakeStore{})
		n.cache.purgeTableFull = true
		wantErr(t, n, ErrFull)
		if n.Stats().Pending.Load() != 0 {
			t.Error("it is still pending")
		}
		n.cache.purgeTableFull = false
		wantErr(t, n, nil)
	})
	t.Run("closed", func(t *testing.T) {
		n := startNode(t, smallTuning(newMemFS(1)), &fakeStore{})
		n.stop()
		wantErr(t, n, ErrClosed)
	})
}

// Receipts are trimmed with their segments, oldest first, once enough newer ones exist. Their counts
// survive a restart.
func TestSweptReceiptsExpire(t *testing.T) {
	fsys, disk := newMemFS(1), &fakeStore{}
	n := startNode(t, smallTuning(fsys), disk)
	all := mustPurgeURLs(t, n, 0, 40)
	if r := all[0]; r.State != Applied || r.Counts != (purged.Count{Memory: 1, MemoryCounted: true}) ||
		len(r.Nodes) != 1 || r.Nodes[0].Name != "edge" || r.Nodes[0].State != Applied || r.Nodes[0].At.Before(r.Time) {
		t.Errorf("%+v", r)
	}
	n.cache.sweep()
	n.recordSweepProgress()
	kept := n.List(ID{}, 100)
	if len(kept) < 5 || len(kept) > 12 {
		t.Errorf("%d receipts stay", len(kept))
	}
	n.stop()
	next := fsys.restart(true)
	m := startNode(t, smallTuning(next), disk)
	if n := m.Stats().Replayed.Load(); n != 0 {
		t.Errorf("%d replayed that were swept", n)
	}
	again := m.List(ID{}, 100)
	if diff := cmp.Diff(kept, again); diff != "" {
		t.Error(diff)
	}
	if r := again[0]; r.State != Swept || r.Counts != (purged.Count{Memory: 1, Disk: 2, MemoryCounted: true, Counted: true}) {
		t.Errorf("%+v", r)
	}
	if m.Stats().Entries.Load() != int64(len(kept)) || m.Stats().EntriesUnswept.Load() != 0 {
		t.Errorf("%d entries, %d unswept", m.Stats().Entries.Load(), m.Stats().EntriesUnswept.Load())
	}
	// Expired receipts are trimmed however few remain.
	tune := smallTuning(next.restart(false))
	m.stop()
	tune.receiptTTL = -time.Hour
	m = startNode(t, tune, disk)
	mustPurgeURLs(t, m, 0, 10)
	m.cache.sweep()
	m.recordSweepProgress()
	if n := len(m.List(ID{}, 100)); n > 5 {
		t.Errorf("%d old receipts stay", n)
	}
}

func TestPurgeWithCanceledContext(t *testing.T) {
	n := startNode(t, smallTuning(newMemFS(1)), &fakeStore{})
	n.cache.unblockPurge = make(chan struct{})
	close(n.cache.unblockPurge)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 100 { // the cancellation races with the write
		if _, err := n.Purge(ctx, Request{Kind: All}); err != nil && !errors.Is(err, ErrUnconfirmed) {
			t.Fatal(err)
		}
	}
}
