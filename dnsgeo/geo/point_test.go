package geo

import (
	"math"
	"testing"
)

// The nearest is so along the great circle, which these know without a calculation.
func TestKilometres(t *testing.T) {
	for _, c := range []struct {
		from, to Point
		want     int
	}{
		{Point{50, 8}, Point{50, 8}, 0},
		{Point{0, 0}, Point{90, 77}, 10008},      // a quarter of the way round
		{Point{0, 0}, Point{0, 180}, 20015},      // half of it
		{Point{0, 179.5}, Point{0, -179.5}, 111}, // a degree, and not 359
		{Point{60, -20}, Point{60, 160}, 6672},   // over the pole, and not along the circle of latitude
		{Point{-89.5, 0}, Point{-89.5, 180}, 111},
	} {
		for _, got := range []float64{c.from.Vector().Kilometres(c.to.Vector()), c.to.Vector().Kilometres(c.from.Vector())} {
			if int(math.Round(got)) != c.want {
				t.Errorf("%v to %v: %.1f km, want %d", c.from, c.to, got, c.want)
			}
		}
	}
}
