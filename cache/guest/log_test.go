package guest

import (
	"testing"
	"time"
)

func TestFloodOnlyShortensTheMemoryOfSightings(t *testing.T) {
	var seen Sightings
	now := time.Now()
	for hash := range uint64(3 * sightingsMax) {
		seen.Swap(hash, now)
	}
	if size := len(seen.current) + len(seen.previous); size > 2*sightingsMax {
		t.Errorf("%d sightings, want at most %d", size, 2*sightingsMax)
	}
	const page = 1 << 40
	_, first := seen.Swap(page, now)
	_, second := seen.Swap(page, now)
	if first || !second {
		t.Errorf("after a flood, a new page is known at its first sighting: %t, and at its second: %t", first, second)
	}
}
