package dnsgeo

// distance.go estimates the network distance from a client to a PoP. It uses the great circle if the
// PoP is nearby, in the client's country, or in the client's region and that region is meshed.
// Otherwise it uses the shortest path of the form
//
//	client -> a gateway of the client's region -> a gateway of the PoP's region -> PoP
//
// A client or PoP outside all regions needs no gateway. The PoP's gateway is also skipped if the
// client's gateway is near the PoP.

import (
	"fmt"
	"math"
	"strings"

	"edgecdn/dnsgeo/geo"
)

const (
	// directPathKilometresMax is the distance up to which a PoP is reached directly.
	directPathKilometresMax = 1000
	// unknownPathKilometres exceeds any real path, which has at most three great-circle segments.
	unknownPathKilometres = 100_000
	// gatewaysMax is the maximum number of gateways in a region.
	gatewaysMax = 4
)

// gateway is a city through which a region reaches the rest of the world.
type gateway struct {
	name   string
	vector geo.Vector
}

// region is a group of countries with the same gateways.
type region struct {
	countries      string // ISO codes, separated by spaces
	gateways       []*gateway
	hasDirectLinks bool // its countries reach each other directly
}

// regionByCountry maps a country's code to its region.
var regionByCountry = func() map[string]*region {
	all := make(map[string]*region)
	for i := range regions {
		for code := range strings.FieldsSeq(regions[i].countries) {
			all[code] = &regions[i]
		}
	}
	return all
}()

// networkPath is the estimated route to a PoP.
type networkPath struct {
	km                        float64
	exitGateway, entryGateway *gateway // gateways of the client's and the PoP's region; nil if not on the path
}

func (p networkPath) String() string {
	var names []string
	if p.exitGateway != nil {
		names = append(names, p.exitGateway.name)
	}
	if p.entryGateway != nil && p.entryGateway != p.exitGateway {
		names = append(names, p.entryGateway.name)
	}
	if names != nil {
		return fmt.Sprintf("%.0f km via %s", p.km, strings.Join(names, " and "))
	}
	return fmt.Sprintf("%.0f km away", p.km)
}

// siteLocation is the location of a PoP, with precomputed distances from the gateways.
type siteLocation struct {
	point   geo.Point
	vector  geo.Vector
	country string
	region  *region // nil if the country is in no region
	// kmFromEntryGateway holds the distance in kilometres from each of the region's gateways to the
	// PoP.
	kmFromEntryGateway [gatewaysMax]float64
	// pathFromExitGateway holds the remaining path to the PoP from each gateway of every region.
	pathFromExitGateway map[*gateway]networkPath
}

func newSiteLocation(p geo.Point) siteLocation {
	d := siteLocation{point: p, vector: p.Vector(), pathFromExitGateway: make(map[*gateway]networkPath)}
	d.country = geo.CountryAt(d.vector)
	if d.region = regionByCountry[d.country]; d.region != nil {
		for i, g := range d.region.gateways {
			d.kmFromEntryGateway[i] = g.vector.Kilometres(d.vector)
		}
	}
	for i := range regions {
		for _, g := range regions[i].gateways {
			d.pathFromExitGateway[g] = d.pathFrom(g.vector, g.vector.Kilometres(d.vector))
		}
	}
	return d
}

// pathFrom returns the path to the PoP from a point that needs no exit gateway. direct is the
// great-circle distance between them.
func (d *siteLocation) pathFrom(at geo.Vector, direct float64) networkPath {
	if d.region == nil || direct <= directPathKilometresMax {
		return networkPath{km: direct}
	}
	best := networkPath{km: math.Inf(1)}
	for i, g := range d.region.gateways {
		if km := at.Kilometres(g.vector) + d.kmFromEntryGateway[i]; km < best.km {
			best = networkPath{km: km, entryGateway: g}
		}
	}
	return best
}

// clientPoint is the location of a client, with precomputed distances to its gateways.
type clientPoint struct {
	vector  geo.Vector
	country string
	region  *region // nil if the country is in no region
	// kmToExitGateway holds the distance in kilometres to each of the region's gateways.
	kmToExitGateway [gatewaysMax]float64
}

// newClientPoint returns the clientPoint for a position. If country is "", as for entries in the
// operator's map, all paths from it are great circles.
func newClientPoint(at geo.Vector, country string) clientPoint {
	c := clientPoint{vector: at, country: country, region: regionByCountry[country]}
	if c.region != nil {
		for i, g := range c.region.gateways {
			c.kmToExitGateway[i] = at.Kilometres(g.vector)
		}
	}
	return c
}

// pathTo returns the shortest path to a PoP.
func (c *clientPoint) pathTo(d *siteLocation) networkPath {
	direct := c.vector.Kilometres(d.vector)
	switch {
	case direct <= directPathKilometresMax, c.country == "", c.country == d.country:
		return networkPath{km: direct}
	case c.region == nil:
		return d.pathFrom(c.vector, direct)
	case c.region == d.region && c.region.hasDirectLinks:
		return networkPath{km: direct}
	}
	best := networkPath{km: math.Inf(1)}
	for i, g := range c.region.gateways {
		if rest := d.pathFromExitGateway[g]; c.kmToExitGateway[i]+rest.km < best.km {
			best = networkPath{km: c.kmToExitGateway[i] + rest.km, exitGateway: g, entryGateway: rest.entryGateway}
		}
	}
	return best
}
