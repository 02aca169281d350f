package origin

// endpoint_set.go keeps a sender for each endpoint, for as long as connections are made in
// the same way.

import "sync"

// Its lock may be held while the pool's is taken; the pool calls drop without one.
type endpointSet struct {
	up *upstream // the first of those that share them

	mu        sync.Mutex
	byAddress map[string]*endpoint // nil once they are retired

	homes homes
}

// to returns the sender to an endpoint.
func (all *endpointSet) get(address string) *endpoint {
	all.mu.Lock()
	defer all.mu.Unlock()
	s, ok := all.byAddress[address]
	if !ok {
		s = newEndpoint(all.up, address)
		// A request may have been sent here just before we were retired, or the
		// address left the pool: nobody would retire the sender later.
		if all.byAddress == nil || !all.up.pool.Has(address) {
			s.retire()
		} else {
			all.byAddress[address] = s
		}
	}
	return s
}

// drop retires the sender to what is no endpoint any more.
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
