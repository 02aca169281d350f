//go:build !race

package purged

// These tests fill the table of invalidations from one goroutine, so the race detector would only slow them down.

import (
	"path/filepath"
	"testing"

	"edgecdn/cache/store"
)

func TestFloodOfInvalidationsStaysOnItsHosts(t *testing.T) {
	path := filepath.Join(t.TempDir(), "j")
	table, journal := bootWithJournal(t, path, 1)
	hashers := table.hashers // a real store keeps its secret through a restart
	before := table.Order()
	flood, unrelated, edited := randomHashes(1, 2*generationsMax), randomHashes(2, 1000), randomHashes(3, 1000)
	inJournal := len(flood) - 1000
	table.Invalidate("shop.test", flood[:inJournal])
	expect(t, "saved", journal.save(journalExcessRecordsMax), true)
	table.Invalidate("shop.test:8443", flood[inJournal:])
	table.Invalidate("blog.test", edited)
	check := func(when string) {
		t.Helper()
		expect(t, when+": flooded URLs", countInvalid(table, "shop.test", flood, before), len(flood))
		expect(t, when+": stored with the port", countInvalid(table, "shop.test:8443", flood[inJournal:], before), 1000)
		expect(t, when+": fetched again", countInvalid(table, "shop.test", flood[:1000], table.Order()), 0)
		expect(t, when+": edited URLs of another host", countInvalid(table, "blog.test", edited, before), len(edited))
		expect(t, when+": other URLs of that host", countInvalid(table, "blog.test", unrelated, before), 0)
	}
	check("after the flood")
	for boot := uint64(2); boot <= 3; boot++ { // the first start reads appended records, and the second a new file
		journal.Close()
		table, journal = bootWithJournal(t, path, boot)
		table.hashers = hashers
		table.Invalidate("shop.test", randomHashes(10+boot, generationsMax/8))
		table.Invalidate("blog.test", randomHashes(20+boot, 1000))
		check("after a restart")
	}

	if _, err := table.Sweep(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	before = table.Order()
	table.Invalidate("shop.test", flood[:generationsMax/2])
	expect(t, "unrelated URLs after the sweep", countInvalid(table, "shop.test", unrelated, before), 0)
}

func TestJournalKeepsOverflowAndDropsSwept(t *testing.T) {
	path := filepath.Join(t.TempDir(), "j")
	table, journal := bootWithJournal(t, path, 1)
	fillInvalidations(&table.purges)
	const alone, shared = 3<<50 | 1, 5<<50 | 1
	order := table.Invalidate("a.test", []uint64{alone, shared, shared + 1})
	journal.Close()
	table, journal = bootWithJournal(t, path, 2)
	for hash, want := range map[uint64]bool{alone: true, alone + 1: false, shared: true, shared + 1: true} {
		wantInvalid(t, table, hash, order-1, want)
	}
	if _, err := table.Sweep(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	journal.Close()
	table.Invalidate("a.test", []uint64{1})
	journal.Close() // must not write: the file may belong to another process by now
	if left, err := readJournal(path); len(left) != 1 || err != nil {
		t.Errorf("%d records after the sweep, want only the swept order: %v", len(left), err)
	}
}

// Colliding invalidations match too much rather than too little, and a swept slot is reused.
func TestInvalidationsCollide(t *testing.T) {
	g := newGenerations()
	fillInvalidations(g)
	a, b, other := uint64(5)<<50, uint64(5)<<50|1, uint64(5)<<50|2
	hit := func(hash, above uint64) bool { return g.match(&store.Meta{URL: hash}, above).hardOrder != 0 }
	first := g.invalidate(anyHost, anyHost, []uint64{a})
	if !hit(a, first-1) || hit(a, first) || hit(b, first-1) {
		t.Error("one alone")
	}
	second := g.invalidate(anyHost, anyHost, []uint64{b})
	if !hit(a, first-1) || !hit(b, first) || !hit(other, first) || g.stats.InvalidShared.Load() != 1 {
		t.Error("two in a place")
	}
	g.dropSwept(second)
	fillInvalidations(g)
	g.invalidate(anyHost, anyHost, []uint64{other})
	if !hit(other, second) || hit(a, second) || g.stats.InvalidShared.Load() != 1 {
		t.Error("after the sweep")
	}
}
