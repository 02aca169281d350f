package graphql

import "sync"

const hashesMax = 1 << 15

// Hashes is a bounded set of hashes of persisted documents. The zero value is empty.
type Hashes struct {
	mu  sync.Mutex
	set map[string]bool
}

// Add adds a hash and reports whether it evicted a random other one.
func (h *Hashes) Add(hash string) (evicted bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.set == nil {
		h.set = map[string]bool{}
	}
	if evicted = len(h.set) == hashesMax && !h.set[hash]; evicted {
		for other := range h.set {
			delete(h.set, other)
			break
		}
	}
	h.set[hash] = true
	return evicted
}

// Has reports whether a hash is in the set.
func (h *Hashes) Has(hash string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.set[hash]
}
