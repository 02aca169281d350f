package view

import "testing"

func TestBurstIsExactAndALastingRateIsSampled(t *testing.T) {
	s := sampler{samplesPerSecond: hitSamplesPerSecond}
	second := func(hits int) (picked int) {
		for range hits {
			if s.sampleWeight() > 0 {
				picked++
			}
		}
		s.tick()
		return picked
	}
	for range 2 {
		checkEqual(t, "the first second of a burst", second(600), 600)
		checkEqual(t, "its next second", second(400), 400)
		second(900)
		picked := 0
		for range 100 {
			picked += second(900)
		}
		if picked > 100*hitSamplesPerSecond*5/4 {
			t.Errorf("%d hits were recorded in 100 seconds", picked)
		}
		second(0)
	}
}
