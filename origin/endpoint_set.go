package origin

// endpoint_set.go keeps an origin's endpoints for as long as its connection settings are unchanged.

import "sync"

// endpointSet holds endpoints by address. Its lock is taken before the pool's; the pool calls drop
// without holding its own.
type endpointSet struct {
	upstream *upstream // the first upstream that used this set; reloads may share it

	mu        sync.Mutex
	byAddress map[string]*endpoint // nil after retire

	logins   loginTable
	refusals nameTable[*endpoint] // who last refused a server name, until an endpoint serves it
}

// get returns the endpoint at address, and creates it if necessary.
func (set *endpointSet) get(address string) *endpoint {
	set.mu.Lock()
	defer set.mu.Unlock()
	e, ok := set.byAddress[address]
	if !ok {
		e = newEndpoint(set.upstream, address)
		// The request may have picked this address just before the set was retired or the
		// address left the pool. Nothing would retire the endpoint later.
		if set.byAddress == nil || !set.upstream.pool.Has(address) {
			e.retire()
		} else {
			set.byAddress[address] = e
		}
	}
	return e
}

// drop retires the endpoint of an address that has left the pool.
func (set *endpointSet) drop(address string) {
	set.mu.Lock()
	e, ok := set.byAddress[address]
	delete(set.byAddress, address)
	set.mu.Unlock()
	if ok {
		e.retire()
	}
}

// retire closes connections as they become idle.
func (set *endpointSet) retire() {
	set.mu.Lock()
	retired := set.byAddress
	set.byAddress = nil
	set.mu.Unlock()
	for _, e := range retired {
		e.retire()
	}
}
