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
	// nearbyKilometres is the distance up to which a PoP is reached directly.
	nearbyKilometres = 1000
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
	countries string // ISO codes, separated by spaces
	gateways  []*gateway
	meshed    bool // its countries reach each other directly
}

// regionOf maps a country's code to its region.
var regionOf = func() map[string]*region {
	all := make(map[string]*region)
	for i := range regions {
		for code := range strings.FieldsSeq(regions[i].countries) {
			all[code] = &regions[i]
		}
	}
	return all
}()

// path is the estimated route to a PoP.
type path struct {
	km          float64
	exit, entry *gateway // gateways of the client's and the PoP's region; nil if not on the path
}

func (p path) String() string {
	var names []string
	if p.exit != nil {
		names = append(names, p.exit.name)
	}
	if p.entry != nil && p.entry != p.exit {
		names = append(names, p.entry.name)
	}
	if names != nil {
		return fmt.Sprintf("%.0f km via %s", p.km, strings.Join(names, " and "))
	}
	return fmt.Sprintf("%.0f km away", p.km)
}

// destination is the location of a PoP, with precomputed distances from the gateways.
type destination struct {
	point   geo.Point
	vector  geo.Vector
	country string
	region  *region // nil if the country is in no region
	// fromEntry holds the distance in kilometres from each of the region's gateways to the PoP.
	fromEntry [gatewaysMax]float64
	// fromExit holds the remaining path to the PoP from each gateway of every region.
	fromExit map[*gateway]path
}

func newDestination(p geo.Point) destination {
	d := destination{point: p, vector: p.Vector(), fromExit: make(map[*gateway]path)}
	d.country = geo.CountryAt(d.vector)
	if d.region = regionOf[d.country]; d.region != nil {
		for i, g := range d.region.gateways {
			d.fromEntry[i] = g.vector.Kilometres(d.vector)
		}
	}
	for i := range regions {
		for _, g := range regions[i].gateways {
			d.fromExit[g] = d.pathFrom(g.vector, g.vector.Kilometres(d.vector))
		}
	}
	return d
}

// pathFrom returns the path to the PoP from a point that needs no exit gateway. direct is the
// great-circle distance between them.
func (d *destination) pathFrom(at geo.Vector, direct float64) path {
	if d.region == nil || direct <= nearbyKilometres {
		return path{km: direct}
	}
	best := path{km: math.Inf(1)}
	for i, g := range d.region.gateways {
		if km := at.Kilometres(g.vector) + d.fromEntry[i]; km < best.km {
			best = path{km: km, entry: g}
		}
	}
	return best
}

// clientPoint is the location of a client, with precomputed distances to its gateways.
type clientPoint struct {
	vector  geo.Vector
	country string
	region  *region // nil if the country is in no region
	// toExit holds the distance in kilometres to each of the region's gateways.
	toExit [gatewaysMax]float64
}

// newClientPoint returns the clientPoint for a position. If country is "", as for entries in the
// operator's map, all paths from it are great circles.
func newClientPoint(at geo.Vector, country string) clientPoint {
	c := clientPoint{vector: at, country: country, region: regionOf[country]}
	if c.region != nil {
		for i, g := range c.region.gateways {
			c.toExit[i] = at.Kilometres(g.vector)
		}
	}
	return c
}

// pathTo returns the shortest path to a PoP.
func (c *clientPoint) pathTo(d *destination) path {
	direct := c.vector.Kilometres(d.vector)
	switch {
	case direct <= nearbyKilometres, c.country == "", c.country == d.country:
		return path{km: direct}
	case c.region == nil:
		return d.pathFrom(c.vector, direct)
	case c.region == d.region && c.region.meshed:
		return path{km: direct}
	}
	best := path{km: math.Inf(1)}
	for i, g := range c.region.gateways {
		if rest := d.fromExit[g]; c.toExit[i]+rest.km < best.km {
			best = path{km: c.toExit[i] + rest.km, exit: g, entry: rest.entry}
		}
	}
	return best
}
