package dnsgeo

// locator.go implements the dns.places settings: the sources of client locations, and the PoPs that the
// operator prefers for a location.

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"edgecdn/dnsgeo/geo"
	"edgecdn/internal/filechange"
)

// locator is the compiled form of Places.
type locator struct {
	*geo.Locator
	cfg         Places
	byContinent map[string][]string
	byCountry   map[string][]string
	byASN       map[uint32][]string
	fileChanges *filechange.Detector
	warnings    warnings
}

// newLocator loads the configured map and databases. prev is the locator that it replaces, or nil.
func newLocator(cfg *Places, prev *locator) (*locator, error) {
	p := &locator{cfg: *cfg, fileChanges: filechange.New(append([]string{cfg.Map}, cfg.Databases...)...)}
	p.byContinent, p.byCountry, p.byASN = map[string][]string{}, map[string][]string{}, map[uint32][]string{}
	for code, sites := range cfg.Continents {
		p.byContinent[strings.ToUpper(code)] = sites
	}
	for _, written := range slices.Sorted(maps.Keys(cfg.Countries)) {
		code := strings.ToUpper(written)
		if other, ok := countryAliases[code]; ok {
			p.warnings.add("%s under countries is read as its ISO 3166-1 code, %s", written, other)
			code = other
		}
		if _, ok := geo.Countries[code]; !ok {
			p.warnings.add("%s under countries is not a known country code and matches no client", written)
		}
		if p.byCountry[code] == nil {
			p.byCountry[code] = cfg.Countries[written]
		}
	}
	for number, sites := range cfg.ASNs {
		n, err := parseASN(number)
		if err != nil {
			return nil, fmt.Errorf("places: %q is not a valid AS number", number)
		}
		p.byASN[n] = sites
	}
	var err error
	if p.Locator, err = geo.Load(cfg.Map, cfg.Databases, cfg.Builtin == nil || *cfg.Builtin); err != nil {
		return nil, fmt.Errorf("places: %w", err)
	}
	if cfg.Map != "" && len(p.MapFileLocations) == 0 {
		if prev != nil && prev.cfg.Map == cfg.Map && len(prev.MapFileLocations) > 0 {
			return nil, fmt.Errorf("places: map: %s is now empty: if this is intended, remove the map key from the configuration", cfg.Map)
		}
		p.warnings.add("%s has no networks", cfg.Map)
	}
	return p, nil
}

// countryAliases maps commonly used country codes to their ISO 3166-1 equivalents.
var countryAliases = map[string]string{"UK": "GB", "EL": "GR"}

// parseASN parses an AS number such as 64500 or AS64500.
func parseASN(text string) (uint32, error) {
	if len(text) > 2 && strings.EqualFold(text[:2], "AS") {
		text = text[2:]
	}
	n, err := strconv.ParseUint(text, 10, 32)
	return uint32(n), err
}

// locate returns the location of addr with its preferred PoPs, and the prefix to which it applies.
// It skips a map entry that names a PoP without nodes.
func (p *locator) locate(addr netip.Addr, nodes *fleet) (location geo.Location, network netip.Prefix) {
	location, network = p.Locate(addr, func(site string) bool { return nodes.siteIndex(site) >= 0 })
	if location.Source != "map" {
		p.applyPreferences(&location)
	}
	return location, network
}

// Country returns the ISO code of an address's country, or "" if no source knows it.
func (r *Responder) Country(addr netip.Addr) string { return r.snap.Load().zones.locator.Country(addr) }

// applyPreferences sets the location's preferred PoPs from the most specific match: AS number, then
// country, then continent.
func (p *locator) applyPreferences(location *geo.Location) {
	if sites := p.byASN[location.ASN]; sites != nil && location.ASN != 0 {
		location.Prefer, location.PreferBy = sites, "its autonomous system"
	} else if sites := p.byCountry[location.Country]; sites != nil {
		location.Prefer, location.PreferBy = sites, "its country"
	} else if sites := p.byContinent[location.Continent]; sites != nil {
		location.Prefer, location.PreferBy = sites, "its continent"
	}
}
