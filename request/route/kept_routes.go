package route

// kept_routes.go compiles a route on its first request. It takes a few KiB, and differs from host to host, so hosts
// that share a list of routes would otherwise take memory for the product of both numbers.

import (
	"sync"
	"sync/atomic"
)

// spareRoutesMax is the number of routes that a table keeps beyond one for each host and each route in the file.
// So only a table with shared lists or previews ever drops one.
const spareRoutesMax = 20_000

// keptRoutes limits the compiled routes of a table. The oldest one makes room, and is compiled again when needed.
type keptRoutes struct {
	mu    sync.Mutex
	slots []*atomic.Pointer[Route] // those that hold a route, oldest first
	limit int
	lists seenSet // those that count toward limit
	stats *Stats
	// narrowed holds the part of a route's allow list that a host's allows too, by both lists.
	narrowed map[[2]listID]Addresses
}

// makeRoomFor raises the limit for a host that is being loaded.
func (k *keptRoutes) makeRoomFor(h *host) {
	k.limit++
	if k.lists.isFirstUse(h.list) {
		k.limit += len(h.list.configured)
	}
}

func (k *keptRoutes) compile(h *host, e *entry) *Route {
	k.mu.Lock()
	defer k.mu.Unlock()
	slot := &h.compiled[e.index]
	if r := slot.Load(); r != nil {
		return r
	}
	if len(k.slots) >= k.limit {
		k.dropOldest()
		k.stats.Dropped.Add(1)
	}
	r := h.compile(e)
	slot.Store(r)
	k.slots = append(k.slots, slot)
	return r
}

func (k *keptRoutes) dropOldest() {
	if r := k.slots[0].Swap(nil); r.ruleState != nil {
		r.ruleState.release()
	}
	k.slots = k.slots[1:]
}

// dropAll must follow each change to what a host gives its routes.
func (k *keptRoutes) dropAll() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for len(k.slots) > 0 {
		k.dropOldest()
	}
}
