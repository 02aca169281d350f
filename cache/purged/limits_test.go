package purged

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
)

// addNames purges and invalidates n new names, one at a time. It returns how often each table was copied.
func addNames(g *generations, n int) (copies [2]int) {
	for range n {
		before, next := bothTables(g), g.order.Load()+1
		g.replay(next, []hashedName{{hash: next, kind: URL}})
		g.invalidate(anyHost, anyHost, []uint64{next})
		for i, table := range bothTables(g) {
			if table != before[i] {
				copies[i]++
			}
		}
	}
	return copies
}

func bothTables(g *generations) [2]*generationTable {
	return [2]*generationTable{g.table.Load(), g.invalidations.mainTable.Load()}
}

func TestTablesGrowAndShrinkWithTheirNames(t *testing.T) {
	g := newGenerations()
	expect(t, "copies until half full", addNames(g, slotsMin/2), [2]int{})
	expect(t, "copies for one more name", addNames(g, 1), [2]int{1, 1})
	swept := g.order.Load()
	addNames(g, 1024)
	g.dropSwept(swept)
	expect(t, "copies for 512 names after a sweep has left 1024", addNames(g, 512), [2]int{})
	g.dropSwept(g.order.Load())
	for _, table := range bothTables(g) {
		expect(t, "slots with everything swept", len(table.slots), slotsMin)
	}
}

// The limits are powers of two, so rounding up further would double the memory of a full table.
func TestPowerOfTwoNamesTakeTwoSlotsEach(t *testing.T) {
	expect(t, "slots for 1024 names", len(newGenerationTable(1024).slots), 2048)
}

func TestTableAcceptsItsLastName(t *testing.T) {
	for free, want := range []error{ErrFull, nil} {
		table := filledTable(t, 0)
		table.purges.table.Load().usedSlots = acceptedGenerationsMax - free // filling it would take 128 MiB
		_, err := table.Purge([]Purge{{Kind: Host, Host: "a.test"}})
		expect(t, fmt.Sprint("error with space for ", free), err, want)
	}
}

// The log stores a length with each name, and the kind, mode, scheme and host whenever one of them changes.
func TestLogEstimateCoversShortNames(t *testing.T) {
	table := filledTable(t, 0)
	all := slices.Repeat([]Purge{{Kind: Group, Host: "a.test", Name: "g"}, {Kind: Group, Host: "b.test", Name: "g"}}, 500)
	mustPurge(t, table, all...)
	const encodedBytes = 13
	if got, least := table.purges.logBytes.Load(), int64(len(all)*encodedBytes); got < least {
		t.Errorf("%d purges count as %d bytes, want at least %d", len(all), got, least)
	}
}

func TestPassRestartsIfLoadRisesFromUnderAQuarterToOverHalf(t *testing.T) {
	const quarter, half = logBytesMax / 4, logBytesMax / 2
	for _, c := range []struct{ from, to, passes int64 }{
		{quarter - 1, half + 1, 2}, {quarter, half + 1, 1}, {quarter - 1, half, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			table := filledTable(t, 0)
			disk := &endlessDisk{Store: table.store}
			table.store = disk
			mustPurge(t, table, urlPurge("/"))
			table.purges.logBytes.Store(c.from)
			go func() { _ = table.Run(t.Context()) }()
			synctest.Wait()
			table.purges.logBytes.Store(c.to)
			signal(table.purges.wakeSweep)
			synctest.Wait()
			expect(t, fmt.Sprintf("passes as the log grows from %d to %d bytes", c.from, c.to), disk.fullPasses.Load(), c.passes)
		})
	}
}

// A rewritten file has two records: the swept order and the one name.
func TestJournalIsRewrittenOnlyIfItsQueueOverflows(t *testing.T) {
	for queued, want := range map[int]int{journalExcessRecordsMax: 2 + journalExcessRecordsMax, journalExcessRecordsMax + 1: 2} {
		path := filepath.Join(t.TempDir(), "j")
		table, journal := bootWithJournal(t, path, 1)
		for _, n := range []int{1, queued} {
			table.Invalidate("a.test", slices.Repeat([]uint64{7}, n))
			expect(t, "saved", journal.save(journalExcessRecordsMax), true)
		}
		wantRecords(t, path, fmt.Sprint(queued, " queued"), want)
	}
}

func TestJournalThatIsSweptUpToTheCurrentOrder(t *testing.T) {
	path := filepath.Join(t.TempDir(), "j")
	table, journal := bootWithJournal(t, path, 1)
	table.purges.invalidations.mainTable.Load().usedSlots = generationsMax // the next name overflows
	order := table.Invalidate("a.test", []uint64{7})
	if _, err := table.Sweep(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	journal.Close()
	wantRecords(t, path, "with only the swept order left", 1)
	for current, want := range map[uint64]uint64{order: order, order - 1: 0} { // a lower order means a lost purge log
		table := filledTable(t, 0)
		table.AdvanceOrderTo(current)
		expect(t, fmt.Sprint("swept order when opened at ", current), table.OpenJournal(path).SweptOrder(), want)
	}
}
