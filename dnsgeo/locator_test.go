package dnsgeo

import (
	"bytes"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/maxmind/mmdbwriter"
	"github.com/maxmind/mmdbwriter/mmdbtype"

	"edgecdn/dnsgeo/geo"
)

// writeDatabase writes a database in MaxMind's format.
func writeDatabase(t testing.TB, path, kind string, records map[string]mmdbtype.Map) {
	t.Helper()
	tree, err := mmdbwriter.New(mmdbwriter.Options{DatabaseType: kind, IncludeReservedNetworks: true})
	if err != nil {
		t.Fatal(err)
	}
	for cidr, record := range records {
		_, network, err := net.ParseCIDR(cidr)
		if err != nil {
			t.Fatal(err)
		}
		if err := tree.Insert(network, record); err != nil {
			t.Fatal(err)
		}
	}
	var b bytes.Buffer
	if _, err := tree.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, b.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
}

func cityRecord(country, continent string, lat, lon float64) mmdbtype.Map {
	return mmdbtype.Map{
		"country":   mmdbtype.Map{"iso_code": mmdbtype.String(country)},
		"continent": mmdbtype.Map{"code": mmdbtype.String(continent)},
		"location":  mmdbtype.Map{"latitude": mmdbtype.Float64(lat), "longitude": mmdbtype.Float64(lon)},
	}
}

func TestLocator(t *testing.T) {
	dir := t.TempDir()
	cities, asns, table := filepath.Join(dir, "city.mmdb"), filepath.Join(dir, "asn.mmdb"), filepath.Join(dir, "map")
	writeDatabase(t, cities, "Test-City", map[string]mmdbtype.Map{
		"192.0.2.0/25":    cityRecord("FR", "EU", 48.9, 2.4),
		"2001:db8:1::/48": cityRecord("JP", "AS", 35.7, 139.7),
		"198.51.100.0/24": {"country": mmdbtype.Map{"iso_code": mmdbtype.String("BR")}}, // no coordinates
		"203.0.113.0/24":  cityRecord("<script>", "??", 1000, 0),
	})
	writeDatabase(t, asns, "Test-ASN", map[string]mmdbtype.Map{
		"192.0.2.0/26": {"autonomous_system_number": mmdbtype.Uint32(64500)},
	})
	if err := os.WriteFile(table, []byte("192.0.2.128/28 fra\n192.0.2.240/28 1.5,2.5\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	p, err := newLocator(&Places{
		Map: table, Databases: []string{cities, asns},
		ASNs: map[string][]string{"64500": {"par", "fra"}}, Countries: map[string][]string{"BR": {"gru"}}, Continents: map[string][]string{"AS": {"nrt"}},
	}, nil)
	if err != nil {
		t.Fatal(err)
	}
	nodes := newFleet(new(zones), threeSites(), nil)
	for _, c := range []struct {
		addr string
		want geo.Location
		bits int
	}{
		{"192.0.2.129", geo.Location{Site: "fra", Source: "map", Prefer: []string{"fra"}, PreferBy: "its network"}, 28},
		{"192.0.2.241", geo.Location{Point: point(1.5, 2.5), HasPoint: true, Source: "map"}, 28},
		{"192.0.2.1", geo.Location{Country: "FR", Continent: "EU", ASN: 64500, Point: point(48.9, 2.4), HasPoint: true, Source: "database",
			Prefer: []string{"par", "fra"}, PreferBy: "its autonomous system"}, 26},
		{"192.0.2.65", geo.Location{Country: "FR", Continent: "EU", Point: point(48.9, 2.4), HasPoint: true, Source: "database"}, 26},
		{"2001:db8:1::9", geo.Location{Country: "JP", Continent: "AS", Point: point(35.7, 139.7), HasPoint: true, Source: "database",
			Prefer: []string{"nrt"}, PreferBy: "its continent"}, 48},
		{"198.51.100.7", geo.Location{Country: "BR", Continent: "SA", Point: geo.Countries["BR"].Centre, HasPoint: true, Source: "database",
			Prefer: []string{"gru"}, PreferBy: "its country"}, 24},
		{"8.8.8.8", geo.Location{Country: "US", Continent: "NA", Point: geo.Countries["US"].Centre, HasPoint: true, Source: "builtin"}, 24},
	} {
		got, network := p.locate(netip.MustParseAddr(c.addr), nodes)
		if diff := cmp.Diff(c.want, got); diff != "" || network.Bits() != c.bits {
			t.Errorf("%s: /%d, want /%d; (-want +got)\n%s", c.addr, network.Bits(), c.bits, diff)
		}
	}
	if got, _ := p.locate(netip.MustParseAddr("203.0.113.1"), nodes); got.Country == "<script>" || got.Continent == "??" {
		t.Errorf("what a database says is believed whatever it is: %+v", got)
	}
}

func TestMapEntriesSelectAPoP(t *testing.T) {
	nodes := newFleet(new(zones), threeSites(), nil)
	for _, entry := range []string{"nrt", "NRT", "35.8,140.4"} {
		p, err := newLocator(&Places{Map: writeTempFile(t, "198.51.100.0/24 "+entry)}, nil)
		if err != nil {
			t.Fatal(err)
		}
		location, _ := p.locate(netip.MustParseAddr("198.51.100.7"), nodes)
		if got := pickNamesFromFleet(&dynamicName{nodesPerAnswer: 1, sitesPerAnswer: 1}, nodes, location, "198.51.100.7/32"); !strings.HasPrefix(got, "nrt") {
			t.Errorf("%s: got %q for %+v", entry, got, location)
		}
	}
}

func TestLocatorReload(t *testing.T) {
	path := filepath.Join(t.TempDir(), "city.mmdb")
	writeDatabase(t, path, "Test-City", map[string]mmdbtype.Map{"192.0.2.0/24": cityRecord("FR", "EU", 48.9, 2.4)})
	r := newTestResponder(t, Config{Places: Places{Databases: []string{path}}}, nil)
	country := func() string {
		location, _ := r.snap.Load().zones.locator.locate(netip.MustParseAddr("192.0.2.1"), new(fleet))
		return location.Country
	}
	if err := os.WriteFile(path, []byte("half of a database"), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 4 {
		r.reloadLocator()
	}
	if country() != "FR" || r.stats.RereadFailures.Load() != 1 {
		t.Errorf("a broken file was used or tried again as it was: %s, %d failures", country(), r.stats.RereadFailures.Load())
	}
	writeDatabase(t, path, "Test-City", map[string]mmdbtype.Map{"192.0.2.0/24": cityRecord("CL", "SA", -33.4, -70.7)})
	if r.reloadLocator(); country() != "FR" {
		t.Error("a file was read while it may have been written")
	}
	if r.reloadLocator(); country() != "CL" {
		t.Errorf("the new file was not taken: %s", country())
	}
}

func BenchmarkLocate(b *testing.B) {
	path := filepath.Join(b.TempDir(), "city.mmdb")
	writeDatabase(b, path, "Test-City", map[string]mmdbtype.Map{"192.0.2.0/24": cityRecord("FR", "EU", 48.9, 2.4)})
	p, err := newLocator(&Places{Map: writeTempFile(b, "198.51.100.0/24 fra\n"), Databases: []string{path}}, nil)
	if err != nil {
		b.Fatal(err)
	}
	nodes := newFleet(new(zones), threeSites(), nil)
	for _, c := range [][2]string{{"map", "198.51.100.1"}, {"database", "192.0.2.1"}, {"builtin", "8.8.8.8"}} {
		b.Run(c[0], func(b *testing.B) {
			b.ReportAllocs()
			for addr := netip.MustParseAddr(c[1]); b.Loop(); {
				p.locate(addr, nodes)
			}
		})
	}
}
