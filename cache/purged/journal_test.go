package purged

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cache/store"
)

// bootWithJournal simulates a start with the given boot number, and opens the journal at path.
func bootWithJournal(t *testing.T, path string, number uint64) (*Table, *Journal) {
	table := filledTable(t, 0)
	table.log = slog.New(slog.DiscardHandler)
	table.SetBootNumber(number)
	return table, table.OpenJournal(path)
}

func wantInvalid(t *testing.T, table *Table, hash, fetchedAt uint64, want bool) {
	t.Helper()
	if got := table.Filter(&store.Meta{URL: hash, Order: fetchedAt}) == nil; got != want {
		t.Errorf("hash %x fetched at %x: invalid is %v, want %v", hash, fetchedAt, got, want)
	}
}

func TestJournalSurvivesACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "j")
		table, journal := bootWithJournal(t, path, 1)
		go func() { _ = journal.Run(t.Context()) }()
		first := table.Invalidate("a.test", []uint64{7})
		synctest.Wait()
		second := table.Invalidate("a.test", []uint64{8})
		synctest.Sleep(journalWriteInterval)
		if err := appendSynced(path, append(make([]byte, recordBytes), "torn"...)); err != nil {
			t.Fatal(err)
		}
		table, next := bootWithJournal(t, path, 2)
		third := table.Invalidate("a.test", []uint64{9})
		next.Close()
		table, _ = bootWithJournal(t, path, 3)
		for hash, order := range map[uint64]uint64{7: first, 8: second, 9: third} {
			wantInvalid(t, table, hash, order-1, true)
			wantInvalid(t, table, hash, order, false)
		}
		wantInvalid(t, table, 10, 0, false)

		table, _ = bootWithJournal(t, path, 1) // with a new purge log
		table.Fence()
		table.Unfence()
		wantInvalid(t, table, 9, 1<<bootShift, false)
	})
}

// A cache directory from before a sweep still has the objects whose invalidations the journal has dropped.
func TestJournalRemembersTheSweptOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "j")
		table, journal := bootWithJournal(t, path, 5)
		go func() { _ = journal.Run(t.Context()) }()
		order := table.Invalidate("a.test", []uint64{7})
		time.Sleep(2 * journalWriteInterval)
		if _, err := table.Sweep(t.Context(), nil); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		for _, start := range []struct{ boot, want uint64 }{{6, order}, {7, order}, {1, 0}, {8, 0}} { // 1: a new purge log
			table, journal := bootWithJournal(t, path, start.boot)
			if got := journal.SweptOrder(); got != start.want {
				t.Errorf("start %d: swept order %x, want %x", start.boot, got, start.want)
			}
			table.Invalidate("a.test", []uint64{8})
			journal.Close()
		}
	})
}

// A download may outlast a restart. The next process then knows neither its hold, nor the swept purge.
func TestSparedSlicesAreInvalidAfterARestart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "j")
	table, journal := bootWithJournal(t, path, 1)
	purgedSlice := &store.Meta{URL: 7, Groups: []uint64{table.SliceLabel("purged")}, Order: table.Order()}
	otherSlice := &store.Meta{URL: 8, Groups: []uint64{table.SliceLabel("other")}, Order: table.Order()}
	defer table.HoldSlices("a.test", "purged")()
	defer table.HoldSlices("a.test", "other")()
	table.Invalidate("a.test", []uint64{purgedSlice.URL})
	table.Filter(purgedSlice) // as a sweep does if the slice is stored
	if _, err := table.Sweep(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	journal.Close()
	if table.Filter(purgedSlice) == nil {
		t.Error("the old process no longer spares the slice")
	}
	next, _ := bootWithJournal(t, path, 2)
	if next.Filter(purgedSlice) != nil {
		t.Error("the next process keeps the purged slice")
	}
	if next.Filter(otherSlice) == nil {
		t.Error("the next process deletes a slice that was not purged")
	}
}

func TestCorruptJournalInvalidatesEverything(t *testing.T) {
	path := filepath.Join(t.TempDir(), "j")
	if err := os.WriteFile(path, []byte("corrupt"), 0o600); err != nil {
		t.Fatal(err)
	}
	for number := uint64(2); number <= 3; number++ {
		table, journal := bootWithJournal(t, path, number)
		wantInvalid(t, table, 0xabcdef<<40, 2<<bootShift-1, true)
		wantInvalid(t, table, 0xabcdef<<40, 2<<bootShift, false)
		journal.Close()
	}
}

func TestJournalRetriesAFailedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "missing")
		table, journal := bootWithJournal(t, filepath.Join(dir, "j"), 1)
		go func() { _ = journal.Run(t.Context()) }()
		order := table.Invalidate("a.test", []uint64{7})
		synctest.Wait()
		if table.Stats().InvalidUnsaved.Load() != 1 || table.purges.invalidations.journalOK.Load() {
			t.Error("the failure was not noticed")
		}
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * journalRetryDelay)
		table, _ = bootWithJournal(t, filepath.Join(dir, "j"), 2)
		wantInvalid(t, table, 7, order-1, true)
	})
}
