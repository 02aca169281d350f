//go:build !race

package peer

import (
	"slices"
	"sync"
	"testing"
)

// With the race detector, a busy machine runs ten nodes so slowly that their real timeouts expire.
func TestThousandClientsCauseOneFetch(t *testing.T) {
	if testing.Short() {
		t.Skip("starts ten nodes and 1,000 clients")
	}
	s := startSite(t, "", serveHello, slices.Repeat([]string{"fra"}, 10)...) // it would starve parallel tests
	var clients sync.WaitGroup
	for i := range 1000 {
		clients.Go(func() { s.nodes[i%len(s.nodes)].expectBody("hello") })
	}
	clients.Wait()
	s.expectFetches(1)
}
