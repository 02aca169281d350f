package dnsgeo

import (
	"net/netip"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// Each query is repeated, so that computed and cached answers are both checked.
func TestUnknownSubnetUsesTheResolver(t *testing.T) {
	const frankfurt, tokyo, osaka, nowhere = "198.51.100.1", "203.0.113.1", "198.51.100.200", "10.9.9.9"
	for _, builtin := range []bool{true, false} {
		nodes := nodesAt("fra iad nrt")
		f := newFastPath(newTestResponder(t, Config{
			Zones:          []Zone{{Name: "cdn.example", NameServers: []string{"ns.example.net"}, Dynamic: []Dynamic{{Name: "www"}}}},
			Places:         Places{Builtin: &builtin, Map: writeTempFile(t, "198.51.100.0/25 fra\n198.51.100.128/25 nrt\n203.0.113.0/24 nrt\n10.99.0.0/16 iad\n")},
			ResponseLimits: ResponseLimits{Off: true},
		}, &nodes))
		siteFor := func(resolver, subnet string) string {
			t.Helper()
			raw, err := withSubnet(newQuery("www.cdn.example.", dns.TypeA), subnet).Pack()
			m := new(dns.Msg)
			if err != nil || m.Unpack(f.respond(nil, raw, netip.AddrPortFrom(netip.MustParseAddr(resolver), 53), time.Now())) != nil || len(m.Answer) != 1 {
				t.Fatalf("%v %v", err, m)
			}
			if subnetOf(m).SourceScope == 0 {
				t.Errorf("%s from %s: scope 0", subnet, resolver)
			}
			return nodes[m.Answer[0].(*dns.A).A.To4()[3]-1].Site
		}
		for _, subnet := range []string{"10.1.2.0/24", "100.64.3.0/24", "127.0.0.1/32", "192.168.0.0/16", "fd00:1::/56", "64:ff9b::/96", "2002:a01:200::/48", "2001::/56"} {
			for _, c := range [][2]string{{frankfurt, "fra"}, {tokyo, "nrt"}, {frankfurt, "fra"}, {osaka, "nrt"}, {frankfurt, "fra"}} {
				siteFor(nowhere, subnet)
				for range 3 {
					if got := siteFor(c[0], subnet); got != c[1] {
						t.Errorf("%s from %s: %s, want %s", subnet, c[0], got, c[1])
					}
					if got := siteFor(c[0], "10.99.1.0/24"); got != "iad" {
						t.Errorf("a private network in the map gets %s", got)
					}
				}
			}
		}
	}
}

// Subnets behind one resolver still spread over a PoP's nodes, and their answers are cached.
func TestUnknownSubnetsAreSpreadOverNodes(t *testing.T) {
	nodes := threeSites()
	f := newFastPath(newTestResponder(t, Config{
		Zones:          []Zone{{Name: "cdn.example", NameServers: []string{"ns.example.net"}, Dynamic: []Dynamic{{Name: "www", Answers: 1}}}},
		Places:         Places{Map: writeTempFile(t, "203.0.113.0/24 nrt\n")},
		ResponseLimits: ResponseLimits{Off: true},
	}, &nodes))
	from, out, seen := netip.MustParseAddrPort("203.0.113.1:53"), make([]byte, 0, 512), map[string]bool{}
	for i := range byte(32) {
		raw, err := withSubnet(newQuery("www.cdn.example.", dns.TypeA), netip.PrefixFrom(netip.AddrFrom4([4]byte{10, i}), 24).String()).Pack()
		m := new(dns.Msg)
		if err != nil || m.Unpack(f.respond(nil, raw, from, time.Now())) != nil {
			t.Fatalf("%v %v", err, m)
		}
		seen[m.Answer[0].(*dns.A).A.String()] = true
		if n := testing.AllocsPerRun(5, func() { f.respond(out, raw, from, time.Now()) }); n != 0 {
			t.Fatalf("a repeated query allocates %v times", n)
		}
	}
	if len(seen) != 2 || !seen["192.0.2.21"] || !seen["192.0.2.22"] {
		t.Errorf("addresses %v, want both nodes in Tokyo", seen)
	}
}
