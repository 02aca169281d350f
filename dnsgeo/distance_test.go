package dnsgeo

import (
	"net/netip"
	"strings"
	"testing"

	"edgecdn/dnsgeo/geo"
)

var hostingCities = map[string]geo.Point{
	"bom": point(19.1, 72.9), "del": point(28.6, 77.2), "dxb": point(25.2, 55.3), "fra": point(50.1, 8.7), "gru": point(-23.5, -46.6),
	"hel": point(60.2, 24.9), "iad": point(39.0, -77.5), "jnb": point(-26.2, 28.0), "mia": point(25.8, -80.2), "mow": point(55.8, 37.6),
	"nrt": point(35.7, 139.7), "sea": point(47.6, -122.3), "sin": point(1.3, 103.9), "syd": point(-33.9, 151.2), "akl": point(-36.8, 174.8),
	"per": point(-32.0, 115.9), "yyz": point(43.7, -79.4),
}

// nodesAt returns a node in each of the hosting cities, named after it.
func nodesAt(cities string) (nodes []Node) {
	for i, name := range strings.Fields(cities) {
		nodes = append(nodes, Node{Name: name, Site: name, Coordinates: new(hostingCities[name]), Addresses: []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)})}})
	}
	return nodes
}

func locationInCountry(code string) geo.Location {
	return locationInCity(code, geo.Countries[code].Centre)
}

func locationInCity(code string, at geo.Point) geo.Location {
	return geo.Location{Country: code, Point: at, HasPoint: true}
}

func TestNearestByNetworkDistance(t *testing.T) {
	d := &dynamicName{name: "www.", nodesPerAnswer: 1, sitesPerAnswer: 1, whenDown: "all"}
	for _, c := range []struct {
		name       string
		client     geo.Location
		pops, want string
	}{
		{"most Russians live in the west", locationInCountry("RU"), "fra nrt", "fra"},
		{"most Canadians live in the east", locationInCountry("CA"), "iad sea", "iad"},
		{"Cape Town stays in its country", locationInCity("ZA", point(-33.9, 18.4)), "fra jnb", "jnb"},
		{"Lagos goes to Europe", locationInCity("NG", point(6.5, 3.4)), "fra jnb", "fra"},
		{"Kenya stays in its region", locationInCountry("KE"), "fra jnb", "jnb"},
		{"South Africa does not cross an ocean", locationInCountry("ZA"), "fra gru sin", "fra"},
		{"Novosibirsk", locationInCity("RU", point(55.0, 82.9)), "fra mow", "mow"},
		{"India is not attracted by Dubai", locationInCountry("IN"), "dxb sin", "sin"},
		{"Chennai stays in its country", locationInCity("IN", point(13.1, 80.3)), "del sin", "del"},
		{"Pakistan", locationInCountry("PK"), "dxb fra sin", "dxb"},
		{"Japan does not cross Siberia", locationInCountry("JP"), "hel iad", "iad"},
		{"Beijing stays in its region", locationInCity("CN", point(39.9, 116.4)), "fra nrt sin", "nrt"},
		{"Argentina stays in its region", locationInCountry("AR"), "gru mia", "gru"},
		{"Colombia", locationInCountry("CO"), "gru iad", "iad"},
		{"a nearby PoP needs no gateway", locationInCity("IR", point(27.2, 56.3)), "dxb fra", "dxb"},
		{"coordinates in the map use the great circle", geo.Location{Point: point(6.5, 3.4), HasPoint: true}, "fra jnb", "jnb"},
		{"an override comes first", geo.Location{Country: "ZA", Point: geo.Countries["ZA"].Centre, HasPoint: true, Prefer: []string{"gru"}}, "fra gru jnb", "gru"},
		{"a PoP in the map comes first", geo.Location{Site: "gru", Prefer: []string{"gru"}}, "fra gru jnb", "gru"},
	} {
		if got := pickNames(d, nodesAt(c.pops), c.client, "203.0.113.0/24"); got != c.want {
			t.Errorf("%s: %s of %s, want %s", c.name, got, c.pops, c.want)
		}
	}
}

func TestPathStringListsGateways(t *testing.T) {
	for _, c := range [][3]string{
		{"FR", "fra", " km away"}, {"NG", "fra", " km via Marseille"}, {"DE", "bom", " km via Marseille"},
		{"NG", "bom", " km via Marseille"}, {"NG", "gru", " km via Marseille and Miami"},
	} {
		from, to := newClientPoint(geo.Countries[c[0]].Centre.Vector(), c[0]), newSiteLocation(hostingCities[c[1]])
		if got := from.pathTo(&to).String(); !strings.HasSuffix(got, c[2]) {
			t.Errorf("%s to %s: %q, want %q", c[0], c[1], got, c[2])
		}
	}
}

func TestRegions(t *testing.T) {
	for i := range regions {
		r := &regions[i]
		if len(r.gateways) == 0 || len(r.gateways) > gatewaysMax {
			t.Errorf("%s has %d gateways", r.countries, len(r.gateways))
		}
		for code := range strings.FieldsSeq(r.countries) {
			if _, known := geo.Countries[code]; !known || regionByCountry[code] != r {
				t.Errorf("%s is unknown or in two regions", code)
			}
		}
	}
}

// A PoP at a country's centre is assigned to that country, and no path is shorter than the great
// circle.
func TestPathsBetweenAllCountries(t *testing.T) {
	for code, c := range geo.Countries {
		to := newSiteLocation(c.Centre)
		if to.country != code {
			t.Errorf("the centre of %s is in %s", code, to.country)
		}
		for other, o := range geo.Countries {
			from := newClientPoint(o.Centre.Vector(), other)
			if km := from.pathTo(&to).km; !(km >= o.Centre.Vector().Kilometres(c.Centre.Vector())-1 && km < unknownPathKilometres) || other == code && km != 0 {
				t.Fatalf("%s to %s: %f km", other, code, km)
			}
		}
	}
}
