package stream

// resolve.go looks up the names of UDP endpoints ahead of time: a worker serves many
// sessions and must not wait for DNS.

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"
)

const (
	resolveInterval    = 10 * time.Second
	unresolvedInterval = 2 * time.Second // while an endpoint has no address
)

var errUnresolved = errors.New("the endpoint's name has not been resolved")

type resolver struct {
	addresses atomic.Pointer[map[string]netip.AddrPort]
	changed   chan struct{} // capacity 1; triggers a refresh
}

// lookup returns the address of an endpoint without blocking.
func (r *resolver) lookup(endpoint string) (netip.AddrPort, error) {
	if known := r.addresses.Load(); known != nil && (*known)[endpoint].IsValid() {
		return (*known)[endpoint], nil
	}
	address, err := netip.ParseAddrPort(endpoint)
	if err != nil {
		return address, errUnresolved
	}
	return unmap(address), nil
}

func (r *resolver) refresh() {
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

// resolveEndpoints refreshes the resolver until ctx ends. A name with a dot keeps its last address for as long as
// lookups fail, because UDP may never show whether an address works.
func (s *stream) resolveEndpoints(ctx context.Context) {
	pause := resolveInterval
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.resolver.changed:
		case <-time.After(pause):
		}
		pause = resolveInterval
		if len(s.settings.Load().UDP) == 0 {
			continue
		}
		known := map[string]netip.AddrPort{}
		for _, e := range s.pool.State().Endpoints {
			address, err := s.resolve(ctx, e.Address)
			if err != nil && ctx.Err() == nil {
				s.warn("stream: cannot resolve an endpoint", "endpoint", e.Address, "err", err)
				address = s.heldAddress(e.Address)
			}
			if !address.IsValid() {
				pause = unresolvedInterval
			}
			known[e.Address] = address
		}
		s.resolver.addresses.Store(&known)
	}
}

// heldAddress returns the address to use after a failed lookup, if there is one.
func (s *stream) heldAddress(endpoint string) netip.AddrPort {
	address, err := s.resolver.lookup(endpoint)
	if err != nil || !s.pool.Name(endpoint).Hold() {
		return netip.AddrPort{}
	}
	return address
}

// resolve returns the lowest address of host:port, which is IPv4 if there is one.
func (s *stream) resolve(ctx context.Context, endpoint string) (netip.AddrPort, error) {
	if address, err := netip.ParseAddrPort(endpoint); err == nil {
		return unmap(address), nil
	}
	_, port, _ := net.SplitHostPort(endpoint)            // the pool's addresses always have a port
	all, err := s.pool.Name(endpoint).Lookup(ctx, false) // limited by the resolver's own timeouts
	if err != nil {
		return netip.AddrPort{}, err
	}
	return netip.ParseAddrPort(net.JoinHostPort(slices.MinFunc(all, netip.Addr.Compare).String(), port))
}
