package cache

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

func TestCountsDisplacedPublicPolls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		b.setOrigin(scriptedResponse([]byte("304\nCache-Control: public, max-age=60\nETag: \"1\"\n\n")))
		slot := func(target string) uint64 {
			return b.cache.purges.NameHashes(b.request("GET", target)).URL % hitForMissSlots
		}
		taken := slot("/a")
		rival := "/b"
		for i := 0; slot(rival) != taken; i++ {
			rival = "/" + strconv.Itoa(i)
		}
		fields := []message.Field{{"authorization", "Bearer a"}, {"if-none-match", `"1"`}}
		for want, target := range []string{"/a", rival} {
			b.do(context.Background(), b.request("GET", target, fields...))
			if got := b.cache.stats.PollsDisplaced.Load(); got != uint64(want) {
				t.Errorf("after a poll of %s, %d URLs were displaced, want %d", target, got, want)
			}
		}
	})
}
