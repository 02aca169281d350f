// Package geo locates IP addresses, for DNS answers and for request rules. Its sources, in order
// of precedence, are the operator's map of networks, databases in MaxMind's format and a built-in
// table of countries.
package geo

import (
	"cmp"
	"fmt"
	"net/netip"

	"github.com/phuslu/iploc"
)

// Location describes where a client is, as far as that is known. The zero value is an unknown location.
type Location struct {
	Country   string `json:"country,omitempty"`   // ISO 3166-1 alpha-2.
	Continent string `json:"continent,omitempty"` // AF, AN, AS, EU, NA, OC or SA.
	ASN       uint32 `json:"asn,omitempty"`       // Autonomous system number.
	Point     Point  `json:"point"`
	HasPoint  bool   `json:"has_point"`        // Whether point is known.
	Site      string `json:"site,omitempty"`   // The PoP assigned by the map file.
	Source    string `json:"source,omitempty"` // map, database or builtin; absent if the location is unknown.
	// The PoPs that the operator prefers for the location, best first. A locator takes them only from the map file.
	Prefer   []string `json:"prefer,omitempty"`
	PreferBy string   `json:"prefer_by,omitempty"` // What the preference is based on, such as the client's country.
}

// unknownLocation is the result of a source that has no entry for an address.
var unknownLocation = &Location{}

// CanRankSites reports whether the location is enough to rank PoPs.
func (p *Location) CanRankSites() bool { return p.HasPoint || len(p.Prefer) > 0 }

// Locator looks up addresses in a fixed set of sources. It is safe for concurrent use.
type Locator struct {
	// HasCities and HasCountries report whether a database has coordinates, and whether a
	// database or the built-in table has countries or coordinates.
	HasCities, HasCountries bool
	// MapFileLocations lists the distinct locations in the operator's map.
	MapFileLocations []Location

	mapFile         *cidrMap // nil without a map
	databases       []*database
	useBuiltinTable bool
}

// Load reads the map file, unless its path is "", and the databases into memory.
func Load(mapFile string, databases []string, builtin bool) (*Locator, error) {
	l := &Locator{HasCountries: builtin, useBuiltinTable: builtin}
	if mapFile != "" {
		var err error
		if l.mapFile, err = readMapFile(mapFile); err != nil {
			return nil, fmt.Errorf("map: %w", err)
		}
		l.MapFileLocations = l.mapFile.locations[1:]
	}
	for _, path := range databases {
		d, err := openDatabase(path)
		if err != nil {
			return nil, fmt.Errorf("database %s: %w", path, err)
		}
		sample := d.mergeFirstRecords()
		l.HasCities = l.HasCities || sample.HasPoint
		l.HasCountries = l.HasCountries || sample.HasPoint || sample.Country != ""
		l.databases = append(l.databases, d)
	}
	if builtin {
		BuiltinCountry(netip.IPv6Unspecified()) // unpack the IPv6 table before the first query
	}
	return l, nil
}

// Locate returns the location of addr and the prefix to which it applies, which is the longest
// prefix of the sources consulted. It skips a map entry that names a PoP for which hasSite is false.
func (l *Locator) Locate(addr netip.Addr, hasSite func(name string) bool) (location Location, _ netip.Prefix) {
	bits := 0
	if l.mapFile != nil {
		found, network := l.mapFile.Locate(addr)
		bits = network.Bits()
		if found.Source != "" && (found.Site == "" || hasSite(found.Site)) {
			return *found, network
		}
	}
	for _, d := range l.databases {
		found, network := d.Locate(addr)
		bits = max(bits, network.Bits())
		location.merge(found)
	}
	code := location.Country
	if l.useBuiltinTable && !location.HasPoint && code == "" {
		code, bits = iploc.IPCountry(addr), max(bits, NetworkBits(addr)) // the table has no prefixes
	}
	if !location.HasPoint || location.Continent == "" {
		if c, ok := Countries[code]; ok {
			location.merge(&Location{Country: code, Continent: c.Continent, Point: c.Centre, HasPoint: true, Source: "builtin"})
		}
	}
	return location, netip.PrefixFrom(addr, min(bits, addr.BitLen()))
}

// merge fills the empty fields of p from other.
func (p *Location) merge(other *Location) {
	p.Source, p.ASN = cmp.Or(p.Source, other.Source), cmp.Or(p.ASN, other.ASN)
	p.Country, p.Continent = cmp.Or(p.Country, other.Country), cmp.Or(p.Continent, other.Continent)
	if !p.HasPoint {
		p.Point, p.HasPoint = other.Point, other.HasPoint
	}
}
