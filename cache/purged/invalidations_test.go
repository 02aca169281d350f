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
