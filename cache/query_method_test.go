package cache

import (
	"testing"
	"testing/synctest"

	"edgecdn/request/route"
)

func TestQueryMethodInvalidatesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		b.origin.handlers[""] = scriptedResponse([]byte("200\nCache-Control: max-age=60\n\npage\n"))
		for _, method := range []string{"GET", "QUERY", "GET"} {
			b.lastResponse = b.do(t.Context(), b.request(method, "/search"))
			synctest.Wait()
		}
		if err := b.want("cache-status", "edge; hit; ttl=60"); err != nil {
			t.Errorf("want a hit after QUERY: %v", err)
		}
	})
}
