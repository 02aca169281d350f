package geo

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// Point is a position on the earth, in degrees.
type Point struct{ Latitude, Longitude float64 }

// ParsePoint parses "latitude,longitude".
func ParsePoint(text string) (Point, error) {
	a, b, ok := strings.Cut(text, ",")
	lat, err1 := strconv.ParseFloat(strings.TrimSpace(a), 64)
	lon, err2 := strconv.ParseFloat(strings.TrimSpace(b), 64)
	if !ok || err1 != nil || err2 != nil || !(math.Abs(lat) <= 90) || !(math.Abs(lon) <= 180) {
		return Point{}, fmt.Errorf(`%q is not a valid location: use latitude and longitude in degrees, such as "50.1,8.7"`, text)
	}
	return Point{lat, lon}, nil
}

// Vector is a point on the unit sphere. The closer two vectors are, the larger their dot
// product is, so sorting by distance needs no trigonometry.
type Vector [3]float64

// Vector converts p to a Vector.
func (p Point) Vector() Vector {
	lat, lon := p.Latitude*math.Pi/180, p.Longitude*math.Pi/180
	return Vector{math.Cos(lat) * math.Cos(lon), math.Cos(lat) * math.Sin(lon), math.Sin(lat)}
}

func (v Vector) dot(w Vector) float64 { return v[0]*w[0] + v[1]*w[1] + v[2]*w[2] }

const earthRadius = 6371 // kilometres

// Kilometres returns the great-circle distance to w.
func (v Vector) Kilometres(w Vector) float64 {
	// Use the chord length, which stays accurate for nearby points.
	x, y, z := v[0]-w[0], v[1]-w[1], v[2]-w[2]
	return 2 * earthRadius * math.Asin(min(1, math.Sqrt(x*x+y*y+z*z)/2))
}
