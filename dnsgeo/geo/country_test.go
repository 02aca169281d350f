package geo

import (
	"net/netip"
	"slices"
	"testing"
)

func TestBuiltinAtAddressSpaceBoundaries(t *testing.T) {
	for _, text := range []string{"0.0.0.0", "255.255.255.255", "::", "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff", "2606:4700::1"} {
		addr := netip.MustParseAddr(text)
		location, network := (&Locator{useBuiltinTable: true}).Locate(addr, nil)
		t.Logf("%s: %s %v", text, location.Country, network)
		// The built-in table has no prefix lengths, so Locate assumes a typical client network.
		if want := map[bool]int{true: 24, false: 56}[addr.Is4()]; network.Bits() != want || !network.Contains(addr) {
			t.Errorf("%s is placed with %v, want a /%d", text, network, want)
		}
	}
	for code, c := range Countries {
		if c.Continent == "" || c.Centre == (Point{}) {
			t.Errorf("%s has no continent or no centre", code)
		}
	}
}

func TestCountryOfAPoP(t *testing.T) {
	for code, cities := range map[string][]Point{
		"US": {{39.0, -77.5}, {40.7, -74.2}, {37.3, -121.9}, {45.6, -121.2}, {33.4, -112.1}, {29.8, -95.4}, {41.9, -87.6}},
		"CA": {{43.7, -79.4}, {45.3, -73.9}, {49.3, -123.1}},
		"IN": {{13.1, 80.3}, {17.4, 78.5}, {28.5, 77.4}, {19.1, 72.9}},
		"PK": {{24.9, 67.0}, {31.5, 74.3}},
		"ZA": {{-33.9, 18.4}, {-26.2, 28.0}},
		"MX": {{20.6, -100.4}}, "BY": {{53.9, 27.6}}, "NZ": {{-36.8, 174.8}}, "NP": {{27.7, 85.3}},
	} {
		if i := slices.IndexFunc(cities, func(p Point) bool { return CountryAt(p.Vector()) != code }); i >= 0 {
			t.Errorf("%v is in %s, want %s", cities[i], CountryAt(cities[i].Vector()), code)
		}
	}
}
