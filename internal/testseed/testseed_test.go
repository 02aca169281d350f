package testseed

import "testing"

func TestRange(t *testing.T) {
	for _, tt := range []struct {
		seed, seeds          string
		wantFirst, wantCount uint64
	}{
		{"", "", 1, 20},
		{"", "2", 1, 2},
		{"7", "", 7, 1},
		{"7", "300", 7, 300},
	} {
		t.Setenv(seedVar, tt.seed)
		t.Setenv(countVar, tt.seeds)
		first, count := Range(t, 1, 20)
		if first != tt.wantFirst || count != tt.wantCount {
			t.Errorf("%s=%s %s=%s: got %d seeds from %d, want %d from %d",
				seedVar, tt.seed, countVar, tt.seeds, count, first, tt.wantCount, tt.wantFirst)
		}
	}
}
