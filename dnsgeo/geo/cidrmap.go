package geo

// cidrmap.go holds the operator's map of networks, which may have millions of entries, in two sorted
// arrays. Nested networks are flattened into disjoint ranges, so a lookup finds exactly one. The
// returned prefix lies within that range, so the scope of a DNS answer never covers a nested network
// with another location (RFC 7871 7.2.1).

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math/bits"
	"net/netip"
	"slices"
	"strings"
)

// cidrMap maps networks to locations. It is immutable once compiled.
type cidrMap struct {
	locations []Location // index 0 means "not in the map"
	v4        ranges[uint32]
	v6        ranges[u128]
}

// u128 is an IPv6 address as a number.
type u128 struct{ hi, lo uint64 }

// ranges divides the address space into ranges: locationIndexes[i] applies from starts[i] up to
// starts[i+1].
type ranges[N any] struct {
	starts          []N
	locationIndexes []uint32
	// bucketStart narrows the binary search. For each value of the leading 16 bits, it holds the index
	// of the first range that starts at or after that value.
	bucketStart []uint32
}

// mapEntry is a network from the map file and the index of its location.
type mapEntry struct {
	network       netip.Prefix
	locationIndex uint32
}

// compile builds the IPv4 and IPv6 ranges from the entries.
func (m *cidrMap) compile(all []mapEntry) {
	var v4, v6 []mapEntry
	for _, entry := range all {
		if entry.network.Addr().Is4() {
			v4 = append(v4, entry)
		} else {
			v6 = append(v6, entry)
		}
	}
	m.v4 = flatten(v4, addrToUint32, func(a uint32, shift int) (uint32, bool) {
		next := uint64(a) + 1<<shift
		return uint32(next), next > 1<<32-1
	})
	m.v6 = flatten(v6, addrToU128, func(a u128, shift int) (u128, bool) {
		if shift >= 64 {
			hi, carry := bits.Add64(a.hi, 1<<(shift-64), 0)
			return u128{hi, a.lo}, carry != 0 || shift == 128
		}
		lo, carry := bits.Add64(a.lo, 1<<shift, 0)
		hi, over := bits.Add64(a.hi, 0, carry)
		return u128{hi, lo}, over != 0
	})
	m.v4.buildIndex(func(a uint32) uint16 { return uint16(a >> 16) })
	m.v6.buildIndex(func(a u128) uint16 { return uint16(a.hi >> 48) })
}

// ParseNetwork parses a CIDR prefix or a single address. The result is masked, and IPv4-mapped
// addresses become IPv4.
func ParseNetwork(text string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(text)
	if err != nil {
		a, err := netip.ParseAddr(text)
		if err != nil || a.Zone() != "" {
			return netip.Prefix{}, fmt.Errorf("%q is not a valid network", text)
		}
		p = netip.PrefixFrom(a, a.BitLen())
	}
	if a := p.Addr(); a.Is4In6() {
		if p.Bits() < 96 {
			return netip.Prefix{}, fmt.Errorf("%q is not a valid network", text)
		}
		p = netip.PrefixFrom(a.Unmap(), p.Bits()-96)
	}
	return p.Masked(), nil
}

func (m *cidrMap) internValue(index map[string]uint32, text string) (uint32, error) {
	if v, ok := index[text]; ok {
		return v, nil
	}
	if len(m.locations) > mapValuesMax {
		return 0, fmt.Errorf("more than %d distinct PoPs and coordinates", mapValuesMax)
	}
	location := Location{Source: "map"}
	if strings.Contains(text, ",") {
		at, err := ParsePoint(text)
		if err != nil {
			return 0, err
		}
		location.Point, location.HasPoint = at, true
	} else {
		location.Site = strings.Clone(text)
		location.Prefer, location.PreferBy = []string{location.Site}, "its network"
	}
	m.locations = append(m.locations, location)
	v := uint32(len(m.locations) - 1)
	index[strings.Clone(text)] = v
	return v, nil
}

func addrToUint32(a netip.Addr) uint32 {
	b := a.As4()
	return binary.BigEndian.Uint32(b[:])
}

func addrToU128(a netip.Addr) u128 {
	b := a.As16()
	return u128{binary.BigEndian.Uint64(b[:8]), binary.BigEndian.Uint64(b[8:])}
}

// flatten converts possibly nested networks into disjoint ranges. next returns the first address after
// a network with shift host bits, and whether that address overflows.
func flatten[N comparable](all []mapEntry, number func(netip.Addr) N, next func(N, int) (N, bool)) ranges[N] {
	slices.SortStableFunc(all, func(a, b mapEntry) int {
		return cmp.Or(a.network.Addr().Compare(b.network.Addr()), cmp.Compare(a.network.Bits(), b.network.Bits()))
	})
	var r ranges[N]
	put := func(start N, value uint32) {
		if n := len(r.starts); n > 0 && r.starts[n-1] == start {
			r.locationIndexes[n-1] = value
		} else if n == 0 && value == 0 || n > 0 && r.locationIndexes[n-1] == value {
			return
		} else {
			r.starts, r.locationIndexes = append(r.starts, start), append(r.locationIndexes, value)
		}
	}
	var open []mapEntry // stack of enclosing networks, innermost last
	pop := func() {
		top := open[len(open)-1]
		open = open[:len(open)-1]
		end, overflow := next(number(top.network.Addr()), top.network.Addr().BitLen()-top.network.Bits())
		if overflow {
			return
		}
		value := uint32(0)
		if len(open) > 0 {
			value = open[len(open)-1].locationIndex
		}
		put(end, value)
	}
	for _, entry := range all {
		for len(open) > 0 && !open[len(open)-1].network.Contains(entry.network.Addr()) {
			pop()
		}
		open = append(open, entry)
		put(number(entry.network.Addr()), entry.locationIndex)
	}
	for len(open) > 0 {
		pop()
	}
	r.starts, r.locationIndexes = slices.Clip(r.starts), slices.Clip(r.locationIndexes)
	return r
}

// buildIndex fills r.bucketStart.
func (r *ranges[N]) buildIndex(leading func(N) uint16) {
	r.bucketStart = make([]uint32, 1<<16+1)
	at := 0
	for lead := range 1 << 16 {
		for at < len(r.starts) && int(leading(r.starts[at])) < lead {
			at++
		}
		r.bucketStart[lead] = uint32(at)
	}
	r.bucketStart[1<<16] = uint32(len(r.starts))
}

// search returns the index of the range that contains a, or -1 if a precedes all ranges.
func (r *ranges[N]) search(a N, lead uint16, less func(a, b N) bool) int {
	low, high := int(r.bucketStart[lead]), int(r.bucketStart[int(lead)+1])
	for low < high {
		if mid := int(uint(low+high) >> 1); less(a, r.starts[mid]) {
			high = mid
		} else {
			low = mid + 1
		}
	}
	return low - 1
}

// Locate returns the map's entry for addr, which must not be modified, and the prefix to which it applies.
func (m *cidrMap) Locate(addr netip.Addr) (*Location, netip.Prefix) {
	value, length := uint32(0), 0
	if addr.Is4() {
		a := addrToUint32(addr)
		i := m.v4.search(a, uint16(a>>16), func(a, b uint32) bool { return a < b })
		if i >= 0 {
			value = m.v4.locationIndexes[i]
			if start := m.v4.starts[i]; start > 0 {
				length = max(length, bits.LeadingZeros32(a^(start-1))+1)
			}
		}
		if i+1 < len(m.v4.starts) {
			length = max(length, bits.LeadingZeros32(a^m.v4.starts[i+1])+1)
		}
	} else {
		a := addrToU128(addr)
		i := m.v6.search(a, uint16(a.hi>>48), u128.less)
		if i >= 0 {
			value = m.v6.locationIndexes[i]
			if start := m.v6.starts[i]; start != (u128{}) {
				lo, borrow := bits.Sub64(start.lo, 1, 0)
				length = max(length, a.commonPrefixLen(u128{start.hi - borrow, lo})+1)
			}
		}
		if i+1 < len(m.v6.starts) {
			length = max(length, a.commonPrefixLen(m.v6.starts[i+1])+1)
		}
	}
	return &m.locations[value], netip.PrefixFrom(addr, length)
}

func (a u128) less(b u128) bool { return a.hi < b.hi || a.hi == b.hi && a.lo < b.lo }

// commonPrefixLen returns the number of leading bits that a and b share.
func (a u128) commonPrefixLen(b u128) int {
	if n := bits.LeadingZeros64(a.hi ^ b.hi); n < 64 {
		return n
	}
	return 64 + bits.LeadingZeros64(a.lo^b.lo)
}
