package geo

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/maxmind/mmdbwriter/mmdbtype"
)

func TestCountryIgnoresTheMap(t *testing.T) {
	table := filepath.Join(t.TempDir(), "map")
	if err := os.WriteFile(table, []byte("85.214.0.0/16 50,9\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for builtin, want := range map[bool]string{true: "DE", false: ""} {
		p, err := Load(table, nil, builtin)
		if err != nil {
			t.Fatal(err)
		}
		if got := p.Country(netip.MustParseAddr("85.214.0.1")); got != want {
			t.Errorf("builtin %v: got %q, want %q", builtin, got, want)
		}
	}
}

func TestCountryAgreesWithLocateAndAllocatesNothing(t *testing.T) {
	code := func(text string) mmdbtype.Map { return mmdbtype.Map{"iso_code": mmdbtype.String(text)} }
	for layout, records := range map[string][]mmdbtype.Map{
		"nested": {
			cityRecord("FR", "EU", 48.9, 2.4), cityRecord("FR", "EU", 43.3, 5.4), cityRecord("ZZ", "AS", 1, 1), cityRecord("<script>", "EU", 0, 0), cityRecord("@[", "EU", 0, 0),
			{"registered_country": code("BR")}, {"country": code("AA"), "registered_country": code("BR")},
			{"autonomous_system_number": mmdbtype.Uint32(64500)},
		},
		"flat": {
			{"country_code": mmdbtype.String("jp"), "country": mmdbtype.String("Japan"), "asn": mmdbtype.String("AS1")},
			{"country": mmdbtype.String("DE")}, {"country": mmdbtype.String("Germany")}, {"country_code": mmdbtype.String("--")},
		},
	} {
		byNetwork, clients := map[string]mmdbtype.Map{}, []netip.Addr{netip.MustParseAddr("9.9.9.9")}
		for i, record := range records {
			for _, network := range []string{fmt.Sprintf("8.0.%d.0/24", i), fmt.Sprintf("2a00:%d::/32", i)} {
				byNetwork[network], clients = record, append(clients, netip.MustParsePrefix(network).Addr())
			}
		}
		path := filepath.Join(t.TempDir(), "places.mmdb")
		writeDatabase(t, path, layout, byNetwork)
		p, err := Load("", []string{path}, true)
		if err != nil {
			t.Fatal(err)
		}
		d := p.databases[0]
		for _, client := range clients {
			if want, _ := d.Locate(client); d.countryOf(client) != want.Country {
				t.Errorf("%s, %v: got %q, want %q", layout, client, d.countryOf(client), want.Country)
			}
			unseen := func() { clear(d.cache[:]); p.Country(client) }
			if n := testing.AllocsPerRun(5, unseen); n != 0 {
				t.Errorf("%s, %v: %v allocations", layout, client, n)
			}
		}
	}
}

func TestLazyCountriesDoesNotWaitForTheIPv6Table(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c LazyCountries
		v4, v6 := netip.MustParseAddr("85.214.0.1"), netip.MustParseAddr("2001:200::1")
		if got := c.Lookup(v4); got != "DE" || c.unpacking.Load() {
			t.Errorf("IPv4: got %q, unpacking %v", got, c.unpacking.Load())
		}
		if got := c.Lookup(v6); got != "" {
			t.Errorf("the first IPv6 client waited for %q", got)
		}
		synctest.Wait()
		if got := c.Lookup(v6); got != "JP" {
			t.Errorf("a later IPv6 client: got %q", got)
		}
		if n := testing.AllocsPerRun(5, func() { c.Lookup(v4); c.Lookup(v6) }); n != 0 {
			t.Errorf("%v allocations", n)
		}
	})
}
