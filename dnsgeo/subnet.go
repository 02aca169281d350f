package dnsgeo

// subnet.go parses the EDNS Client Subnet option (RFC 7871). The parser of miekg/dns is not used,
// because it accepts options that must be rejected.

import (
	"encoding/binary"
	"errors"
	"net/netip"

	"github.com/miekg/dns"
)

// subnet is the client subnet option of a query.
type subnet struct {
	present         bool
	family          uint16
	sourcePrefixLen uint8
	addr            netip.Addr // as received; invalid for family 0
}

var errMalformedSubnet = errors.New("malformed client subnet")

// parseSubnet parses and validates the option's data.
func parseSubnet(data []byte) (subnet, error) {
	if len(data) < 4 {
		return subnet{}, errMalformedSubnet
	}
	s := subnet{present: true, family: binary.BigEndian.Uint16(data), sourcePrefixLen: data[2]}
	scope, address := data[3], data[4:]
	bits := 0
	switch s.family {
	case 0: // no address; common with source prefix length 0
	case 1:
		bits = 32
	case 2:
		bits = 128
	default:
		return subnet{}, errMalformedSubnet
	}
	// The address must have exactly the bytes that the prefix needs, padded with zero bits, and a
	// query's scope must be 0 (RFC 7871 6).
	if int(s.sourcePrefixLen) > bits || scope != 0 || len(address) != (int(s.sourcePrefixLen)+7)/8 {
		return subnet{}, errMalformedSubnet
	}
	if spare := s.sourcePrefixLen % 8; spare != 0 && address[len(address)-1]<<spare != 0 {
		return subnet{}, errMalformedSubnet
	}
	switch s.family {
	case 1:
		var a [4]byte
		copy(a[:], address)
		s.addr = netip.AddrFrom4(a)
	case 2:
		var a [16]byte
		copy(a[:], address)
		s.addr = netip.AddrFrom16(a)
	}
	return s, nil
}

// prefix returns the client's network, and whether the option contains one.
func (s subnet) prefix() (netip.Prefix, bool) {
	if !s.present || s.sourcePrefixLen == 0 {
		return netip.Prefix{}, false
	}
	if s.addr.Is4In6() { // treat an IPv4-mapped address as IPv4
		if s.sourcePrefixLen <= 96 {
			return netip.Prefix{}, false
		}
		return netip.PrefixFrom(s.addr.Unmap(), int(s.sourcePrefixLen)-96), true
	}
	return netip.PrefixFrom(s.addr, int(s.sourcePrefixLen)), true
}

// wireScope converts a scope prefix length to its value in the response's option.
func (s subnet) wireScope(scope uint8) uint8 {
	if s.sourcePrefixLen == 0 { // the client has opted out
		return 0
	}
	if s.addr.Is4In6() && scope > 0 {
		return scope + 96
	}
	return scope
}

// responseOption returns the option for the response. It repeats the query's family, source prefix
// length and address (RFC 7871 7.2.1), and adds the scope.
func (s subnet) responseOption(scope uint8) *dns.EDNS0_SUBNET {
	e := &dns.EDNS0_SUBNET{Code: dns.EDNS0SUBNET, Family: s.family, SourceNetmask: s.sourcePrefixLen, SourceScope: s.wireScope(scope)}
	if s.addr.IsValid() {
		e.Address = s.addr.AsSlice()
	}
	return e
}
