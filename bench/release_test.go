package main

import (
	"strings"
	"testing"
)

func TestComparisonMarksOnlyALastingRise(t *testing.T) {
	for want, after := range map[string][]float64{
		"way 20.0 24.0 1.20 1.00 to 1.20 SLOWER": {48, 10, 24},
		"way 20.0 22.0 1.10 1.10 to 1.10":        {44, 11, 22},
		"way 20.0 30.0 1.00 1.00 to 3.00":        {40, 30, 20},
		"way 20.0 10.0 0.50 0.50 to 0.50":        {20, 5, 10},
	} {
		line := formatComparison("way", []float64{40, 10, 20}, after)
		if got := strings.Join(strings.Fields(line), " "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
