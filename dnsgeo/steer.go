package dnsgeo

// steer.go builds the records of dynamic names. A, AAAA, HTTPS and SVCB (RFC 9460) all use the same
// choice of nodes.

import (
	"net/netip"
	"slices"

	"github.com/miekg/dns"

	"edgecdn/dnsgeo/geo"
)

// addDynamicRecords locates the client, picks nodes, and adds the records of a dynamic name to m.
func (s *snapshot) addDynamicRecords(q *query, m *dns.Msg, res *resolution) {
	client, fromSubnet := q.clientNetwork(res.zone)
	res.location, res.locationScope = s.locateClient(client, q.from)
	res.nodeChoice = pickNodes(&res.location, client, s.fleet, res.owner.dynamic, familiesOf(q.qtype), nil)
	res.isDynamic = true
	if fromSubnet {
		res.subnetScopeBits = max(res.locationScope.prefixBits, res.nodeChoice.hashedPrefixBits)
	}
	m.Answer = s.fleet.appendRecords(m.Answer, res.owner.dynamic, &res.nodeChoice, res.name, q.qtype)
}

// locationScope describes the queries to which a location applies.
type locationScope struct {
	prefixBits uint8 // prefix length to which the location applies
	// resolverNetwork is the network key of the resolver, if the location depends on it; else 0.
	resolverNetwork uint64
	// cacheable reports whether all queries with the same network keys have this location.
	cacheable bool
}

// locateClient returns the location of a client. If the client is a subnet that no source can
// locate, such as a private one, the resolver's location is used (RFC 7871 11.3).
func (s *snapshot) locateClient(client netip.Prefix, resolver netip.Addr) (geo.Location, locationScope) {
	location, prefix := s.zones.locator.locate(client.Addr(), s.fleet)
	e := locationScope{prefixBits: uint8(prefix.Bits()), cacheable: keyDeterminesLocation(client, uint8(prefix.Bits()))}
	if location.CanRankSites() {
		return location, e
	}
	source := netip.PrefixFrom(resolver, resolver.BitLen())
	fallback, prefix := s.zones.locator.locate(resolver, s.fleet)
	e.resolverNetwork, e.cacheable = networkKey(source), e.cacheable && keyDeterminesLocation(source, uint8(prefix.Bits()))
	if !fallback.CanRankSites() {
		return location, e
	}
	// With scope 0, the resolver would reuse this answer even for clients that can be located.
	_, hashedBits := clientHash(client)
	e.prefixBits = max(e.prefixBits, hashedBits)
	return fallback, e
}

// clientNetwork returns the network to locate: the client subnet if the query has one and the zone uses
// it, and otherwise the resolver's address.
func (q *query) clientNetwork(z *zone) (network netip.Prefix, fromSubnet bool) {
	if p, ok := q.edns.subnet.prefix(); ok && z.useSubnet {
		return p, true
	}
	return netip.PrefixFrom(q.from, q.from.BitLen()), false
}

// appendRecords appends the records of type qtype for a choice to out.
func (f *fleet) appendRecords(out []dns.RR, d *dynamicName, c *nodeChoice, name string, qtype uint16) []dns.RR {
	head := dns.RR_Header{Name: name, Rrtype: qtype, Class: dns.ClassINET, Ttl: d.ttl}
	switch qtype {
	case dns.TypeA:
		for _, a := range f.addresses(c, ipv4) {
			out = append(out, &dns.A{Hdr: head, A: a.AsSlice()})
		}
	case dns.TypeAAAA:
		for _, a := range f.addresses(c, ipv6) {
			out = append(out, &dns.AAAA{Hdr: head, AAAA: a.AsSlice()})
		}
	case dns.TypeHTTPS, dns.TypeSVCB:
		svcb, ok := f.buildSVCB(c)
		if !ok {
			return out
		}
		svcb.Hdr = head
		if qtype == dns.TypeSVCB {
			return append(out, &svcb)
		}
		return append(out, &dns.HTTPS{SVCB: svcb})
	}
	return out
}

// addresses returns the fallback addresses, or one address for each chosen node. A client that retries
// with the next address thus reaches another node.
func (f *fleet) addresses(c *nodeChoice, family family) []netip.Addr {
	all := slices.Clone(c.fallback[family])
	for _, i := range c.nodes[family] {
		all = append(all, f.nodes[i].addresses[family][0])
	}
	return all
}

// buildSVCB returns the SVCB data for the chosen nodes, or false if no record can describe them. A
// client may connect to any of them, so it advertises only the protocols that all support.
func (f *fleet) buildSVCB(c *nodeChoice) (dns.SVCB, bool) {
	out := dns.SVCB{Priority: 1, Target: "."}
	nodes := slices.Concat(c.nodes[ipv4], c.nodes[ipv6])
	if len(nodes) == 0 || len(c.fallback[ipv4])+len(c.fallback[ipv6]) > 0 {
		return out, false
	}
	h2, h3, port := true, true, 0
	for _, i := range nodes {
		m := &f.nodes[i]
		if !m.HTTPS {
			return out, false
		}
		nodePort := m.Port
		if nodePort == 0 {
			nodePort = 443
		}
		if port != 0 && nodePort != port { // a record can have only one port
			return out, false
		}
		port = nodePort
		h2, h3 = h2 && m.H2, h3 && m.H3
	}
	var alpn []string
	if h3 {
		alpn = append(alpn, "h3")
	}
	if h2 {
		alpn = append(alpn, "h2")
	}
	if alpn != nil {
		out.Value = append(out.Value, &dns.SVCBAlpn{Alpn: alpn})
	}
	if port != 443 {
		out.Value = append(out.Value, &dns.SVCBPort{Port: uint16(port)})
	}
	if v4 := f.addresses(c, ipv4); len(v4) > 0 {
		hint := new(dns.SVCBIPv4Hint)
		for _, a := range v4 {
			hint.Hint = append(hint.Hint, a.AsSlice())
		}
		out.Value = append(out.Value, hint)
	}
	if v6 := f.addresses(c, ipv6); len(v6) > 0 {
		hint := new(dns.SVCBIPv6Hint)
		for _, a := range v6 {
			hint.Hint = append(hint.Hint, a.AsSlice())
		}
		out.Value = append(out.Value, hint)
	}
	return out, true
}
