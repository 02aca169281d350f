package origin

// endpoint_set.go keeps an origin's endpoints for as long as its connection settings are unchanged.

import "sync"

// endpointSet holds endpoints by address. Its lock is taken before the pool's; the pool calls drop
// without holding its own.
type endpointSet struct {
	up *upstream // the first of those that share them

	mu        sync.Mutex
	byAddress map[string]*endpoint // nil once they are retired

	homes homes
}

// get returns the endpoint at address, and creates it if necessary.
func (all *endpointSet) get(address string) *endpoint {
	all.mu.Lock()
	defer all.mu.Unlock()
	s, ok := all.byAddress[address]
	if !ok {
		s = newEndpoint(all.up, address)
		// The request may have picked this address just before the set was retired or the
		// address left the pool. Nothing would retire the endpoint later.
		if all.byAddress == nil || !all.up.pool.Has(address) {
			s.retire()
		} else {
			all.byAddress[address] = s
		}
	}
	return s
}

// drop retires the endpoint of an address that has left the pool.
func (all *endpointSet) drop(address string) {
	all.mu.Lock()
	s, ok := all.byAddress[address]
	delete(all.byAddress, address)
	all.mu.Unlock()
	if ok {
		s.retire()
	}
}

// retire closes connections as they become idle.
func (all *endpointSet) retire() {
	all.mu.Lock()
	retired := all.byAddress
	all.byAddress = nil
	all.mu.Unlock()
	for _, s := range retired {
		s.retire()
	}
}
