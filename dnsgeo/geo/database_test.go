package geo

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/maxmind/mmdbwriter"
	"github.com/maxmind/mmdbwriter/mmdbtype"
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

func TestDatabaseLayouts(t *testing.T) {
	text := func(s string) mmdbtype.String { return mmdbtype.String(s) }
	for name, c := range map[string]struct {
		record mmdbtype.Map
		want   Location
	}{
		"a country in a word": {mmdbtype.Map{"country": text("JP")}, Location{Country: "JP"}},
		"its name beside it":  {mmdbtype.Map{"country": text("Japan"), "country_code": text("JP"), "continent": text("Asia"), "continent_code": text("AS")}, Location{Country: "JP", Continent: "AS"}},
		"numbers as text":     {mmdbtype.Map{"lat": text("35.5"), "lng": text("139.5"), "asn": text("AS64500")}, Location{ASN: 64500, Point: Point{35.5, 139.5}, HasPoint: true}},
		"numbers":             {mmdbtype.Map{"latitude": mmdbtype.Float64(35.5), "longitude": mmdbtype.Float64(139.5), "asn": mmdbtype.Uint32(64500)}, Location{ASN: 64500, Point: Point{35.5, 139.5}, HasPoint: true}},
		"a network in traits": {mmdbtype.Map{"country": mmdbtype.Map{"iso_code": text("JP")}, "traits": mmdbtype.Map{"autonomous_system_number": mmdbtype.Uint32(64500)}}, Location{Country: "JP", ASN: 64500}},
	} {
		path := filepath.Join(t.TempDir(), "places.mmdb")
		writeDatabase(t, path, "Test", map[string]mmdbtype.Map{"192.0.2.0/24": c.record})
		d, err := openDatabase(path)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		c.want.Source = "database"
		if got, _ := d.Locate(netip.MustParseAddr("192.0.2.1")); fmt.Sprint(*got) != fmt.Sprint(c.want) {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
	path := filepath.Join(t.TempDir(), "places.mmdb")
	writeDatabase(t, path, "Domains", map[string]mmdbtype.Map{"192.0.2.0/24": {"domain": text("example.com")}})
	if _, err := openDatabase(path); err == nil || !strings.Contains(err.Error(), "has no location data") || !strings.Contains(err.Error(), "domain") {
		t.Errorf("nothing of places: %v", err)
	}
	if _, err := openDatabase(writeMap(t, "\x1f\x8b\x08\x00")); err == nil || !strings.Contains(err.Error(), "unpack it and use") {
		t.Errorf("packed: %v", err)
	}
}

// A corrupted database may fail to open, but must not cause a panic.
func FuzzDatabase(f *testing.F) {
	path := filepath.Join(f.TempDir(), "seed.mmdb")
	writeDatabase(f, path, "Test-City", map[string]mmdbtype.Map{"192.0.2.0/24": cityRecord("FR", "EU", 48.9, 2.4)})
	data, err := os.ReadFile(path)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(data, 0, byte(0))
	f.Add(data, 40, byte(0xff))
	f.Fuzz(func(t *testing.T, data []byte, at int, mask byte) {
		if len(data) > 0 && at >= 0 {
			data = bytes.Clone(data)
			data[at%len(data)] ^= mask
		}
		path := filepath.Join(t.TempDir(), "fuzzed.mmdb")
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		d, err := openDatabase(path)
		if err != nil {
			return
		}
		d.Locate(netip.MustParseAddr("192.0.2.1"))
		d.Locate(netip.MustParseAddr("2001:db8::1"))
	})
}
