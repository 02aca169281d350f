package dnsgeo

// world.go lists the PoP of every country, so that operators can check steering before they go live.

import (
	"cmp"
	"maps"
	"slices"

	"edgecdn/dnsgeo/geo"
)

// World is the assignment of countries to PoPs for one name.
type World struct {
	Name      string         `json:"name"`
	Names     []string       `json:"names"` // The first 100 dynamic names.
	Sites     []WorldSite    `json:"sites"` // The PoPs of the name.
	Countries []WorldCountry `json:"countries"`
	Warnings  []string       `json:"warnings,omitempty"` // Warnings about the DNS configuration.
}

// WorldSite is a PoP that serves the name.
type WorldSite struct {
	Name      string     `json:"name"`
	Point     *geo.Point `json:"point,omitempty"`
	Available bool       `json:"available"` // Whether one of its nodes may be in answers.
	Countries int        `json:"countries"` // How many countries get it.
	// Answers that began with it, for all names, summed over the name servers in the cluster since each started.
	Answers uint64 `json:"answers"`
}

// WorldCountry is a country and the PoP of a client at its centre of population.
type WorldCountry struct {
	Code      string    `json:"code"` // ISO 3166-1 alpha-2.
	Name      string    `json:"name"`
	Continent string    `json:"continent"`
	Point     geo.Point `json:"point"`
	// Its PoP; absent if no node is available, or if a hash of the client's network decides.
	Site   string `json:"site,omitempty"`
	Reason string `json:"reason"` // The distance, gateways and override, in words.
}

const worldNamesMax = 100

// World returns the PoP that each country gets for a dynamic name; "" is the first name.
// It shows A records, or AAAA if no node has IPv4. Overrides for countries and continents apply.
// The map, AS numbers, cities and load shedding depend on a client's address, so they do not.
func (r *Responder) World(name string) (*World, error) {
	s := r.snap.Load()
	d, err := s.zones.findDynamic(name)
	if err != nil {
		return nil, err
	}
	w := &World{Name: d.name, Sites: []WorldSite{}, Warnings: s.warnings(true)}
	for _, other := range s.zones.dynamicNames[:min(len(s.zones.dynamicNames), worldNamesMax)] {
		w.Names = append(w.Names, other.name)
	}
	family := ipv6
	if slices.ContainsFunc(s.fleet.sites, func(at site) bool { return d.usesSite(at.name) && len(at.byFamily[ipv4].nodes) > 0 }) {
		family = ipv4
	}
	assigned := make(map[string]int)
	for _, code := range slices.Sorted(maps.Keys(geo.Countries)) {
		c := s.assignCountry(code, d, family)
		w.Countries = append(w.Countries, c)
		assigned[c.Site]++
	}
	for i := range s.fleet.sites {
		if at := &s.fleet.sites[i]; d.usesSite(at.name) {
			one := WorldSite{Name: at.name, Available: at.byFamily[ipv4].hasEligibleNode || at.byFamily[ipv6].hasEligibleNode, Countries: assigned[at.name], Answers: at.stats.Answers.Load()}
			if at.hasCoordinates {
				one.Point = new(at.point)
			}
			w.Sites = append(w.Sites, one)
		}
	}
	slices.SortFunc(w.Sites, func(a, b WorldSite) int { return cmp.Compare(a.Name, b.Name) })
	return w, nil
}

// assignCountry finds the first available PoP in a country's ranking.
func (s *snapshot) assignCountry(code string, d *dynamicName, family family) WorldCountry {
	c := geo.Countries[code]
	out := WorldCountry{Code: code, Name: c.Name, Continent: c.Continent, Point: c.Centre}
	var location geo.Location
	if s.zones.locator.HasCountries {
		location = geo.Location{Country: code, Continent: c.Continent, Point: c.Centre, HasPoint: true}
		s.zones.locator.applyPreferences(&location)
	}
	order := slices.DeleteFunc(rankSites(nil, &location, 0, s.fleet, d, nil), func(r rankedSite) bool { return !s.fleet.sites[r.siteIndex].byFamily[family].hasEligibleNode })
	switch {
	case len(order) == 0:
		out.Reason = "no node is available: " + d.whenDown
	case len(order) > 1 && !location.HasPoint:
		out.Reason = "countries are unknown: dns.places.builtin is off, and no database has them"
	case len(order) > 1 && !order[0].hasDistance && order[0].preference == len(location.Prefer):
		out.Reason = order[0].reason(&location)
	default:
		out.Site, out.Reason = s.fleet.sites[order[0].siteIndex].name, order[0].reason(&location)
	}
	return out
}
