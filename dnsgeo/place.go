package dnsgeo

// Where clients are: the operator's map first, then databases, then the table
// of countries that edge brings.

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"edgecdn/internal/filechange"
)

// Place is where a client is, as far as it is known.
type Place struct {
	Country   string `json:"country,omitempty"`   // ISO 3166-1 alpha-2
	Continent string `json:"continent,omitempty"` // AF, AN, AS, EU, NA, OC, SA
	ASN       uint32 `json:"asn,omitempty"`
	Point     Point  `json:"point"`
	HasPoint  bool   `json:"has_point"`
	Site      string `json:"site,omitempty"`   // that the operator's map names for it
	Source    string `json:"source,omitempty"` // map, database, builtin, or "" where nothing knows
	// Prefer are the sites that operators prefer for the place, best first, and
	// PreferBy what for: "country DE".
	Prefer   []string `json:"prefer,omitempty"`
	PreferBy string   `json:"prefer_by,omitempty"`
}

// steers reports whether the place is enough to rank PoPs.
func (p *Place) steers() bool { return p.HasPoint || len(p.Prefer) > 0 }

// Locator is a source of places: an address in, the place and the network that
// it is so for out. A place without Source is not known there.
type Locator interface {
	Locate(addr netip.Addr) (Place, netip.Prefix)
}

// places is every source, compiled.
type places struct {
	cfg       Places
	table     *cidrMap // nil without
	databases []*database
	builtin   bool
	continent map[string][]string
	country   map[string][]string
	asn       map[uint32][]string
	files     *filechange.Detector
	warnings  warnings
}

// newPlaces reads what the configuration names; before are the places that they replace,
// or nil.
func newPlaces(cfg *Places, before *places) (*places, error) {
	p := &places{cfg: *cfg, builtin: cfg.Builtin == nil || *cfg.Builtin, files: filechange.New(append([]string{cfg.Map}, cfg.Databases...)...)}
	p.continent, p.country, p.asn = map[string][]string{}, map[string][]string{}, map[uint32][]string{}
	for code, sites := range cfg.Continents {
		p.continent[strings.ToUpper(code)] = sites
	}
	for _, written := range slices.Sorted(maps.Keys(cfg.Countries)) {
		code := strings.ToUpper(written)
		if other, ok := otherCodes[code]; ok {
			p.warnings.add("%s under countries is read as its ISO 3166-1 code, %s", written, other)
			code = other
		}
		if _, ok := countries[code]; !ok {
			p.warnings.add("%s under countries is not a known country code and matches no client", written)
		}
		if p.country[code] == nil {
			p.country[code] = cfg.Countries[written]
		}
	}
	for number, sites := range cfg.ASNs {
		n, err := parseASN(number)
		if err != nil {
			return nil, fmt.Errorf("places: %q is not a valid AS number", number)
		}
		p.asn[n] = sites
	}
	if cfg.Map != "" {
		var err error
		if p.table, err = readMapFile(cfg.Map); err != nil {
			return nil, fmt.Errorf("places: map: %w", err)
		}
		if len(p.table.values) == 1 {
			if before != nil && before.cfg.Map == cfg.Map && len(before.table.values) > 1 {
				return nil, fmt.Errorf("places: map: %s is now empty: if this is intended, remove the map key from the configuration", cfg.Map)
			}
			p.warnings.add("%s has no networks", cfg.Map)
		}
	}
	for _, path := range cfg.Databases {
		d, err := openDatabase(path)
		if err != nil {
			return nil, fmt.Errorf("places: database %s: %w", path, err)
		}
		p.databases = append(p.databases, d)
	}
	if p.builtin {
		builtin{}.Locate(netip.IPv6Unspecified()) // unpacks its table now, not at the first query
	}
	return p, nil
}

// otherCodes are codes that people write for countries that have another.
var otherCodes = map[string]string{"UK": "GB", "EL": "GR"}

// parseASN reads 64500 and AS64500.
func parseASN(text string) (uint32, error) {
	if len(text) > 2 && strings.EqualFold(text[:2], "AS") {
		text = text[2:]
	}
	n, err := strconv.ParseUint(text, 10, 32)
	return uint32(n), err
}

// locate returns the place of an address, and the network that it is so for:
// the longest that any of the sources that were asked needs. A site that none of the
// nodes is at says nothing.
func (p *places) locate(addr netip.Addr, nodes *fleet) (Place, netip.Prefix) {
	bits := 0
	var place Place
	if p.table != nil {
		found, network := p.table.Locate(addr)
		bits = network.Bits()
		if found.Source != "" && (found.Site == "" || nodes.siteNamed(found.Site) >= 0) {
			return found, network
		}
	}
	for _, d := range p.databases {
		found, network := d.Locate(addr)
		bits = max(bits, network.Bits())
		place.add(&found)
	}
	if p.builtin && !place.HasPoint && place.Country == "" {
		found, network := builtin{}.Locate(addr)
		bits = max(bits, network.Bits())
		place.add(&found)
	}
	if !place.HasPoint && place.Country != "" {
		if c, ok := countries[place.Country]; ok {
			place.Point, place.HasPoint = c.at, true
		}
	}
	if place.Continent == "" && place.Country != "" {
		place.Continent = countries[place.Country].continent
	}
	p.prefer(&place)
	return place, netip.PrefixFrom(addr, min(bits, addr.BitLen()))
}

// add takes what was not known before.
func (p *Place) add(more *Place) {
	if more.Source == "" {
		return
	}
	if p.Source == "" {
		p.Source = more.Source
	}
	if p.Country == "" {
		p.Country = more.Country
	}
	if p.Continent == "" {
		p.Continent = more.Continent
	}
	if p.ASN == 0 {
		p.ASN = more.ASN
	}
	if !p.HasPoint {
		p.Point, p.HasPoint = more.Point, more.HasPoint
	}
}

// prefer notes the sites that operators prefer, by what says most.
func (p *places) prefer(place *Place) {
	if sites := p.asn[place.ASN]; sites != nil && place.ASN != 0 {
		place.Prefer, place.PreferBy = sites, "its autonomous system"
	} else if sites := p.country[place.Country]; sites != nil {
		place.Prefer, place.PreferBy = sites, "its country"
	} else if sites := p.continent[place.Continent]; sites != nil {
		place.Prefer, place.PreferBy = sites, "its continent"
	}
}
