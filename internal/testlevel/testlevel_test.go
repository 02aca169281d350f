package testlevel

import (
	"testing"
	"time"
)

func TestEachLevelIncludesTheEarlierOnes(t *testing.T) {
	type level struct {
		full, release bool
		size          int
		duration      time.Duration
	}
	for _, tt := range []struct {
		full, soak string
		want       level
	}{
		{"", "", level{false, false, 5, time.Second}},
		{"1", "", level{true, false, 5, time.Second}},
		{"", "2m", level{true, true, 100, 2 * time.Minute}},
	} {
		t.Setenv(fullVar, tt.full)
		t.Setenv(soakVar, tt.soak)
		got := level{Full(), Release(), Size(5, 100), Duration(t, time.Second)}
		if got != tt.want {
			t.Errorf("%s=%s %s=%s: got %+v, want %+v", fullVar, tt.full, soakVar, tt.soak, got, tt.want)
		}
	}
}
