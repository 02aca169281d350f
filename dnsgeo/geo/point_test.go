package geo

import (
	"math"
	"testing"
)

// Distances follow the great circle. The expected values are simple fractions of the circumference.
func TestKilometres(t *testing.T) {
	for _, c := range []struct {
		from, to Point
		want     int
	}{
		{Point{50, 8}, Point{50, 8}, 0},
		{Point{0, 0}, Point{90, 77}, 10008},      // a quarter of the circumference
		{Point{0, 0}, Point{0, 180}, 20015},      // half of the circumference
		{Point{0, 179.5}, Point{0, -179.5}, 111}, // one degree, across the date line
		{Point{60, -20}, Point{60, 160}, 6672},   // over the pole, not along the parallel
		{Point{-89.5, 0}, Point{-89.5, 180}, 111},
	} {
		for _, got := range []float64{c.from.Vector().Kilometres(c.to.Vector()), c.to.Vector().Kilometres(c.from.Vector())} {
			if int(math.Round(got)) != c.want {
				t.Errorf("%v to %v: %.1f km, want %d", c.from, c.to, got, c.want)
			}
		}
	}
}
