package dnsgeo

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"
)

// A node that is reported dead leaves the answers within 0.5 s. The cluster detects a failure within
// 2.5 s (TestNodesKnowEachOther in package cluster), which gives the 3 s promised in
// docs/guides/dns.md.
func TestDeadNodeIsRemovedQuickly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := *twoNodes()
		var dead atomic.Bool
		r := newTestResponder(t, Config{Zones: []Zone{{Name: "example.com", NameServers: []string{"ns.example.net"}, Dynamic: []Dynamic{{Name: "www", Answers: 2}}}}}, nil)
		r.cfg.Nodes = func() []Node {
			now := []Node{nodes[0], nodes[1]}
			if dead.Load() {
				now[1].Excluded = ExcludedDead
			}
			return now
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- r.watchNodes(ctx) }()
		answers := func() int {
			return len(exchange(t, r, newQuery("www.example.com.", dns.TypeA), "192.0.2.1", udp).Answer)
		}
		synctest.Sleep(refreshInterval + time.Millisecond)
		if n := answers(); n != 2 {
			t.Fatalf("%d addresses of two nodes", n)
		}
		dead.Store(true)
		synctest.Sleep(500 * time.Millisecond)
		if n := answers(); n != 1 {
			t.Errorf("%d addresses of one node that lives", n)
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
