package dnsgeo

// explain.go shows operators which nodes a client would get, and why.

import (
	"fmt"
	"net/netip"

	"github.com/miekg/dns"

	"edgecdn/dnsgeo/geo"
	"edgecdn/internal/typed"
)

// LocateResult describes the answer that a client would get, with the reasons for it.
type LocateResult struct {
	Address  string       `json:"address"` // The client's address.
	Location geo.Location `json:"place"`   // The client's location, as far as it is known.
	Network  string       `json:"network"` // The network that this location applies to.
	Name     string       `json:"name"`    // The dynamic name.
	// Scope prefix length of the answer (RFC 7871).
	Scope int `json:"scope" jsonschema:"maximum=128,minimum=0"`
	// TTL in seconds.
	TTL       int      `json:"ttl" jsonschema:"minimum=0"`
	Addresses []string `json:"addresses"` // An address of a node.
	Records   []string `json:"records"`   // An answer record in zone file syntax.
	Down      bool     `json:"down"`      // No node was available, so the name's when_down policy was applied.
	Reasons   []Reason `json:"reasons"`
}

// Locate explains the answer that a client, given as an address or a network, would get for a dynamic
// name. If name is "", the first dynamic name is used.
func (r *Responder) Locate(client, name string) (*LocateResult, error) {
	network, err := readClient(client)
	if err != nil {
		return nil, err
	}
	s := r.snap.Load()
	d, err := s.zones.findDynamic(name)
	if err != nil {
		return nil, err
	}
	location, prefix := s.zones.locator.locate(network.Addr(), s.fleet)
	trace := new(reasonList)
	if !location.CanRankSites() {
		trace.add("client", "location unknown: if a resolver sends it as the client subnet, the resolver's location is used")
	}
	c := pickNodes(&location, network, s.fleet, d, bothFamilies, trace)
	trace.addOmitted(s.fleet, d)
	out := &LocateResult{
		Address: typed.Text(client), Location: location,
		Network: prefix.Masked().String(), Name: d.name, TTL: int(d.ttl),
		Scope: max(prefix.Bits(), int(c.hashedPrefixBits)), Down: c.allNodesDown, Reasons: trace.list, Addresses: []string{}, Records: []string{},
	}
	for _, qtype := range []uint16{dns.TypeA, dns.TypeAAAA, dns.TypeHTTPS} {
		if !d.servesType(qtype) {
			continue
		}
		for _, rr := range s.fleet.appendRecords(nil, d, &c, d.name, qtype) {
			out.Records = append(out.Records, rr.String())
		}
	}
	for family := range numFamilies {
		for _, a := range s.fleet.addresses(&c, family) {
			out.Addresses = append(out.Addresses, a.String())
		}
	}
	return out, nil
}

// readClient reads an address or a network as people type it.
func readClient(client string) (netip.Prefix, error) {
	network, err := typed.Network("address", client)
	if err != nil {
		return netip.Prefix{}, err
	}
	if !network.IsValid() {
		return netip.Prefix{}, typed.Invalid("address", client, "is empty: use a form such as 192.0.2.7 or 192.0.2.0/24")
	}
	return geo.ParseNetwork(network.String()) // it clears the host bits, and unmaps IPv4
}

// findDynamic returns the dynamic name that matches name, which may be a wildcard. For "", it returns
// the first one.
func (z *zones) findDynamic(name string) (*dynamicName, error) {
	name = typed.Host(name)
	for _, zone := range z.byApex {
		isWanted := (name == "" && len(z.dynamicNames) == 0) || zone == z.find(canonical(name))
		if isWanted && zone.fails() {
			return nil, fmt.Errorf("the zone %s lacks a file: see edge status", zone.apex)
		}
	}
	if len(z.dynamicNames) == 0 {
		return nil, fmt.Errorf("no dynamic name is configured: add one under dns.zones[].dynamic")
	}
	if name == "" {
		return z.dynamicNames[0], nil
	}
	name = canonical(name)
	if zone := z.find(name); zone != nil {
		if o, _ := zone.lookup(name, dns.TypeA); o != nil && o.dynamic != nil {
			return o.dynamic, nil
		}
	}
	return nil, typed.Invalid("name", name, "is not a dynamic name: choose one from dns.zones[].dynamic")
}
