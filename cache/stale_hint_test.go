package cache

import (
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/request/route"
)

// The origin client waits longer for a handshake unless the fill's request has HasStale.
func TestFillKnowsWhetherAStaleResponseCanStandIn(t *testing.T) {
	for directives, want := range map[string]bool{
		"max-age=60, stale-if-error=600": true,
		"max-age=60, stale-if-error=10":  false,
		"max-age=60, must-revalidate":    false,
		"no-cache":                       false,
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, route.Host{}, false)
			useNumberedOrigin(b, "ETag: \"a\"\nCache-Control: "+directives)
			b.do(t.Context(), b.request("GET", "/"))
			time.Sleep(90 * time.Second)
			r := b.request("GET", "/")
			found := b.cache.objects.find(r)
			defer found.close()
			if found.resp == nil {
				t.Fatalf("%s: nothing is stored", directives)
			}
			if got := b.cache.prepareFill(r, found, nil).request.HasStale; got != want {
				t.Errorf("%s: HasStale is %v, want %v", directives, got, want)
			}
		})
	}
}
