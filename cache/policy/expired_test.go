package policy

import (
	"testing"
	"time"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

// Without a validator, only a stale window makes a response usable that has expired on arrival.
func TestExpiredResponseNeedsAStaleWindow(t *testing.T) {
	rt, now := &route.Route{}, time.Unix(1e9, 0)
	for cacheControl, want := range map[string]bool{
		"max-age=0":                              false,
		"max-age=60":                             false,
		"max-age=60, stale-if-error=600":         true,
		"max-age=60, stale-while-revalidate=600": true,
	} {
		resp := Receive(rt, 200, []message.Field{{Name: "age", Value: "90"}, {Name: "cache-control", Value: cacheControl}}, now, now)
		if got, why := worthStoring(&resp, rt); got != want {
			t.Errorf("%s at an age of 90 s: stored = %t (%s), want %t", cacheControl, got, why, want)
		}
	}
}
