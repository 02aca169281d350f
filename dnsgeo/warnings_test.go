package dnsgeo

import (
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/maxmind/mmdbwriter/mmdbtype"
)

func zoneWithDynamicNames(names ...Dynamic) []Zone {
	return []Zone{{Name: "cdn.example", NameServers: []string{"ns.example.net"}, Dynamic: names}}
}

func TestSteeringWarnings(t *testing.T) {
	cities, byCountry := filepath.Join(t.TempDir(), "city.mmdb"), filepath.Join(t.TempDir(), "country.mmdb")
	us := mmdbtype.Map{"country": mmdbtype.Map{"iso_code": mmdbtype.String("US")}}
	writeDatabase(t, cities, "City", map[string]mmdbtype.Map{"192.0.2.0/24": us, "198.51.100.0/24": cityRecord("US", "NA", 40, -74)})
	writeDatabase(t, byCountry, "Country", map[string]mmdbtype.Map{"192.0.2.0/24": us})
	clearCoordinates := func(n *Node) { n.Coordinates = nil }
	withIPv6 := func(n *Node) { n.Addresses = append(n.Addresses, netip.MustParseAddr("2001:db8::1")) }
	for _, c := range []struct {
		name, pops string
		first      func(*Node) // edits the first node
		places     Places
		sites      []string
		want       string
	}{
		{name: "all is well", pops: "fra iad nrt"},
		{name: "no coordinates", pops: "nrt fra", first: clearCoordinates, want: "set cluster.place in nrt"},
		{name: "no coordinates, alone", pops: "nrt", first: clearCoordinates},
		{name: "no coordinates, dead", pops: "nrt fra", first: func(n *Node) { n.Coordinates, n.Excluded = nil, ExcludedDead }, want: "set cluster.place in nrt"},
		{name: "no coordinates, a shield", pops: "nrt fra iad", first: func(n *Node) { n.Coordinates, n.Excluded = nil, ExcludedByOperator+" (weight 0)" }},
		{name: "IPv6 in one PoP", pops: "nrt fra iad", first: withIPv6, want: "add an address in fra, iad"},
		{name: "IPv6 in a PoP of no name", pops: "nrt fra iad", first: withIPv6, sites: []string{"fra", "iad"}},
		{name: "two in the US", pops: "iad sea fra", want: "all clients in US get the same PoP among iad, sea"},
		{name: "two in Australia", pops: "per syd", want: "all clients in AU"},
		{name: "neighbouring countries", pops: "akl iad syd yyz"},
		{name: "a country database", pops: "iad sea", places: Places{Databases: []string{byCountry}}, want: "add a city database"},
		{name: "a city database", pops: "iad sea", places: Places{Databases: []string{byCountry, cities}}},
		{name: "a map", pops: "iad sea", places: Places{Map: writeTempFile(t, "192.0.2.0/24 sea\n")}},
		{name: "an override", pops: "iad sea", places: Places{Countries: map[string][]string{"us": {"iad"}}}},
		{name: "a node's own", pops: "fra", first: func(n *Node) { n.Warning = "100% private" }, want: "100% private"},
	} {
		nodes := nodesAt(c.pops)
		if c.first != nil {
			c.first(&nodes[0])
		}
		r := newTestResponder(t, Config{Zones: zoneWithDynamicNames(Dynamic{Name: "a", Sites: c.sites}, Dynamic{Name: "b", Sites: c.sites}), Places: c.places}, &nodes)
		got := r.SteeringWarnings()
		if len(got) != min(len(c.want), 1) || !strings.Contains(strings.Join(got, ""), c.want) || !slices.Equal(got, r.Warnings()) {
			t.Errorf("%s: %q of %q, want %q", c.name, got, r.Warnings(), c.want)
		}
	}
}

func TestJoiningNodeWarningIsLoggedOnce(t *testing.T) {
	var log strings.Builder
	nodes := nodesAt("fra")
	r, err := New(Config{Zones: zoneWithDynamicNames(Dynamic{Name: "www"}), Nodes: func() []Node { return nodes }}, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	nodes = nodesAt("fra nrt")
	nodes[1].Coordinates = nil
	for _, reason := range []string{ExcludedJoining, "", ExcludedDead, ""} {
		nodes[1].Excluded = reason
		r.refreshFleet(time.Now())
	}
	if strings.Count(log.String(), "set cluster.place in nrt") != 1 {
		t.Errorf("the log:\n%s", &log)
	}
}
