package purged

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cache/store"
)

func wantRecords(t *testing.T, path, when string, want int) {
	t.Helper()
	if all, err := readJournal(path); len(all) != want || err != nil {
		t.Errorf("%s: %d records and error %v, want %d", when, len(all), err, want)
	}
}

// A repeated name shows whether the file was appended to or rewritten. The first record is the swept order.
func TestJournalAppendsAtIntervals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "j")
		table, journal := bootWithJournal(t, path, 1)
		journal.Close()
		wantRecords(t, path, "without invalidations", 0)
		expect(t, "failed writes", table.Stats().InvalidUnsaved.Load(), 0)

		table, journal = bootWithJournal(t, path, 2)
		ctx, stop := context.WithCancel(t.Context())
		go func() { _ = journal.Run(ctx) }()
		for range 3 {
			table.Invalidate("a.test", []uint64{7})
			synctest.Wait()
		}
		wantRecords(t, path, "before the interval ends", 2)
		synctest.Sleep(journalWriteInterval)
		wantRecords(t, path, "after the interval", 4)
		stop()
		synctest.Wait()
		journal.Close()
		wantRecords(t, path, "after Close", 2)
	})
}

func TestJournalLogsAFailureOnceAndAtClose(t *testing.T) {
	var log strings.Builder
	table, journal := bootWithJournal(t, filepath.Join(t.TempDir(), "missing", "j"), 1)
	table.log = slog.New(slog.NewTextHandler(&log, nil))
	table.Invalidate("a.test", []uint64{7})
	for range 3 {
		expect(t, "saved", journal.save(0), false)
	}
	journal.Close()
	expect(t, "errors logged", strings.Count(log.String(), "cannot save"), 2)
}

func TestRepeatedInvalidationIsNoCollision(t *testing.T) {
	v := &newGenerations().invalidations
	for order := range uint64(2) {
		expect(t, "collided", v.recordInOverflow(invalidation{hash: 7, order: order + 1}, 0), false)
	}
	expect(t, "order of another name in the slot", v.match(&store.Meta{URL: 8}, 0), 0)
}

func TestTablesStayAtMostHalfFull(t *testing.T) {
	g := newGenerations()
	for i := range uint64(2 * slotsMin) {
		g.replay(2*i+1, []hashedName{{hash: i + 1, kind: URL}})
		g.invalidate(anyHost, anyHost, []uint64{i + 1})
		for _, table := range []*generationTable{g.table.Load(), g.invalidations.mainTable.Load()} {
			if used, slots := table.usedSlots, len(table.slots); slots < 2*used || slots > max(slotsMin, 4*used) || len(table.filter) > slots/8 {
				t.Fatalf("%d names take %d slots and %d filter words, want 2 to 4 slots each and a word for 8 slots", used, slots, len(table.filter))
			}
		}
	}
}

// endlessDisk counts passes. A pass over its disk lasts until it is cancelled.
type endlessDisk struct {
	Store
	memoryPasses, fullPasses atomic.Int64
}

func (d *endlessDisk) Sweep(ctx context.Context, s store.Sweep) error {
	if s.Disk == nil {
		d.memoryPasses.Add(1)
		return nil
	}
	d.fullPasses.Add(1)
	<-ctx.Done()
	return ctx.Err()
}

func TestPassesAreNotRepeatedWithoutNeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := filledTable(t, 0)
		disk := &endlessDisk{Store: table.store}
		table.store = disk
		table.purges.logBytes.Store(logBytesMax / 3)
		go func() { _ = table.Run(t.Context()) }()
		for range 2 {
			mustPurge(t, table, urlPurge("/"))
			time.Sleep(time.Minute)
			synctest.Wait() // a tick that sees half of the next purge would sweep memory once more
		}
		expect(t, "passes over memory for one later purge", disk.memoryPasses.Load(), 1)
		table.purges.logBytes.Store(logBytesMax)
		time.Sleep(time.Minute)
		expect(t, "full passes, if the first frees a third of the log", disk.fullPasses.Load(), 1)
	})
}

func TestFailingPassesDoNotSpinUnderPressure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := filledTable(t, 0)
		table.store, table.log = failingDisk{table.store}, slog.New(slog.DiscardHandler)
		table.purges.logBytes.Store(logBytesMax)
		mustPurge(t, table, urlPurge("/"))
		ctx, cancel := context.WithTimeout(t.Context(), 3*sweepPause+sweepPause/2)
		defer cancel()
		expect(t, "error", table.Run(ctx), nil)
		expect(t, "failed passes after a purge and three ticks", table.Stats().SweepsFailed.Load(), 4)
	})
}

// failingDisk is a store whose passes fail after a millisecond.
type failingDisk struct{ Store }

func (failingDisk) Sweep(context.Context, store.Sweep) error {
	time.Sleep(time.Millisecond)
	return errors.New("disk failure")
}

// Run calls dropSweptPurges on every tick. Asking for the fetches in flight takes the cache's lock.
func TestTickWithNothingToDropDoesNoWork(t *testing.T) {
	table := filledTable(t, 0)
	oldestFetch, asked := mustPurge(t, table, urlPurge("/0")), false
	last := mustPurge(t, table, urlPurge("/1"))
	table.orderBeforeInFlight = func(order uint64) uint64 {
		asked = true
		return min(order, oldestFetch)
	}
	if _, err := table.Sweep(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	expect(t, "allocations while a fetch is in flight", testing.AllocsPerRun(100, table.dropSweptPurges), 0)
	expect(t, "swept order during the fetch", table.SweptOrder(), oldestFetch)
	oldestFetch = last
	table.dropSweptPurges()
	expect(t, "swept order after the fetch", table.SweptOrder(), last)
	asked = false
	table.dropSweptPurges()
	expect(t, "asked for fetches with everything swept", asked, false)
}
