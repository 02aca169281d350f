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

const resolveInterval, resolveTimeout = 10 * time.Second, 5 * time.Second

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

// resolveEndpoints refreshes the resolver until ctx ends. A name keeps its last address while lookups
// fail.
func (s *stream) resolveEndpoints(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.resolver.changed:
		case <-time.After(resolveInterval):
		}
		if len(s.settings.Load().UDP) == 0 {
			continue
		}
		known := map[string]netip.AddrPort{}
		for _, e := range s.pool.State().Endpoints {
			address, err := resolve(ctx, e.Address)
			if err != nil && ctx.Err() == nil {
				s.warn("stream: cannot resolve an endpoint", "endpoint", e.Address, "err", err)
				address, _ = s.resolver.lookup(e.Address)
			}
			known[e.Address] = address
		}
		s.resolver.addresses.Store(&known)
	}
}

// resolve returns the lowest address of host:port, which is IPv4 if there is one.
func resolve(ctx context.Context, endpoint string) (netip.AddrPort, error) {
	if address, err := netip.ParseAddrPort(endpoint); err == nil {
		return unmap(address), nil
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	host, port, _ := net.SplitHostPort(endpoint) // the pool's addresses always have a port
	all, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return netip.AddrPort{}, err
	}
	lowest := slices.MinFunc(all, func(a, b netip.Addr) int { return a.Unmap().Compare(b.Unmap()) })
	return netip.ParseAddrPort(net.JoinHostPort(lowest.Unmap().String(), port))
}
