package purged

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"edgecdn/cache/store"
)

func randomHashes(seed uint64, n int) []uint64 {
	hashes, rng := make([]uint64, n), rand.New(rand.NewPCG(seed, 0))
	for i := range hashes {
		hashes[i] = rng.Uint64()
	}
	return hashes
}

// countInvalid returns how many of a host's URLs are invalid if they were fetched at an order.
func countInvalid(table *Table, host string, urls []uint64, fetchedAt uint64) (n int) {
	for _, url := range urls {
		if table.Filter(&store.Meta{URL: url, Host: table.hashers.host.Sum(host), Order: fetchedAt}) == nil {
			n++
		}
	}
	return n
}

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

// Release 0.12 records no hosts, so what has collided is invalid on all hosts.
func TestJournalWithoutHosts(t *testing.T) {
	const slot, order = 5 << 50, 1<<bootShift + 1
	path := filepath.Join(t.TempDir(), "j")
	content := appendRecord(appendRecord([]byte(journalMagic), 0, 0, false), slot, order, true)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	for boot := uint64(2); boot <= 3; boot++ {
		table, journal := bootWithJournal(t, path, boot)
		expect(t, "invalid", countInvalid(table, "blog.test", []uint64{slot | 1, slot | 2, 6 << 50}, order-1), 2)
		table.Invalidate("shop.test", []uint64{7})
		journal.Close()
	}
}
