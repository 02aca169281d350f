package retryafter

import (
	"testing"
	"time"
)

func TestParse(t *testing.T) {
	now := time.Date(2026, time.March, 1, 12, 0, 0, 0, time.UTC)
	for value, want := range map[string]time.Duration{
		"0":                              0,
		"120":                            2 * time.Minute,
		"4294967295":                     4294967295 * time.Second,
		"Sun, 01 Mar 2026 12:00:30 GMT":  30 * time.Second,
		"Sunday, 01-Mar-26 12:00:30 GMT": 30 * time.Second,
		"Sun, 01 Mar 2026 11:00:00 GMT":  0,
	} {
		if got, ok := Parse(value, now); got != want || !ok {
			t.Errorf("%q gives %v, %v; want %v, true", value, got, ok, want)
		}
	}
	for _, value := range []string{"", "-1", "+1", "1.5", "1, 2", "soon", "99999999999999999999"} {
		if got, ok := Parse(value, now); got != 0 || ok {
			t.Errorf("%q gives %v, %v; want 0, false", value, got, ok)
		}
	}
}
