package purged

// holds.go keeps the slices of a body while clients download it. Only the manifest leads to a slice, so a purge takes
// effect without them.

import (
	"maps"
	"sync"

	"edgecdn/cache/store"
)

// holds has an entry for each sliced body that a request in progress reads.
type holds struct {
	mu      sync.Mutex
	byLabel map[uint64]hold
}

type hold struct {
	host     string
	readers  int
	isPurged bool // a purge has spared a slice
}

// SliceLabel returns the name of the slices whose manifest has this salt. It must be the last of a slice's Groups.
func (t *Table) SliceLabel(salt string) uint64 { return t.hashers.slices.Sum(salt) }

// HoldSlices exempts the slices of the manifest with this salt from purges and invalidations until release is called.
// The last release invalidates the slices if any was spared. host is the manifest's cachekey.Host.
func (t *Table) HoldSlices(host, salt string) (release func()) {
	label := t.SliceLabel(salt)
	t.holds.addReaders(host, label, 1)
	return func() {
		if left := t.holds.addReaders(host, label, -1); left.readers == 0 && left.isPurged {
			t.Invalidate(host, []uint64{label})
		}
	}
}

// invalidateSpared invalidates the spared slices before their last release, for the next process. This process
// continues to spare them.
func (t *Table) invalidateSpared() {
	t.holds.mu.Lock()
	held := maps.Clone(t.holds.byLabel)
	t.holds.mu.Unlock()
	for label, entry := range held {
		if entry.isPurged {
			t.Invalidate(entry.host, []uint64{label})
		}
	}
}

func (h *holds) addReaders(host string, label uint64, n int) hold {
	h.mu.Lock()
	defer h.mu.Unlock()
	entry := h.byLabel[label]
	entry.host = host
	entry.readers += n
	h.byLabel[label] = entry
	if entry.readers == 0 {
		delete(h.byLabel, label)
	}
	return entry
}

// spare reports whether a purged object is a held slice, and records that.
func (h *holds) spare(meta *store.Meta) bool {
	if len(meta.Groups) == 0 {
		return false
	}
	label := meta.Groups[len(meta.Groups)-1]
	h.mu.Lock()
	defer h.mu.Unlock()
	entry, held := h.byLabel[label]
	if held {
		entry.isPurged = true
		h.byLabel[label] = entry
	}
	return held
}
