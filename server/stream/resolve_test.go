package stream

import (
	"net/netip"
	"testing"

	"edgecdn/origin/pool"
)

func TestOnlyNamesWithADotHoldTheirAddress(t *testing.T) {
	last := netip.MustParseAddrPort("127.0.0.1:53")
	s := &stream{pool: new(pool.Pool)}
	s.resolver.addresses.Store(&map[string]netip.AddrPort{"dns:53": last, "dns.test:53": last})
	for endpoint, want := range map[string]netip.AddrPort{"dns:53": {}, "dns.test:53": last, "new.test:53": {}} {
		if got := s.heldAddress(endpoint); got != want {
			t.Errorf("%s: got %v, want %v", endpoint, got, want)
		}
	}
}
