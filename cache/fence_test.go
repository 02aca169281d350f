package cache

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cache/purged"
	"edgecdn/request/route"
)

// A fetch that began before the fence cannot be joined, and its response is not reused, even after a
// 304.
func TestFenceDuringFetch(t *testing.T) {
	for _, disk := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, route.Host{}, disk)
			useNumberedOrigin(b, "Cache-Control: max-age=60")
			var first, second *recorder
			var all sync.WaitGroup
			all.Go(func() { first = b.do(context.Background(), b.request("GET", "/a")) })
			synctest.Wait()
			b.cache.purges.Fence()
			all.Go(func() { second = b.do(context.Background(), b.request("GET", "/a")) })
			all.Wait()
			if first.body.String() != "1" || second.body.String() != "2" {
				t.Errorf("before the fence %q, after it %q", first.body.String(), second.body.String())
			}
			w := b.do(context.Background(), b.request("GET", "/a"))
			if status := w.sentHeader.Get("Cache-Status"); w.body.String() != "2" || !strings.Contains(status, "; hit;") {
				t.Errorf("fetched while fenced and asked for again: %q, %s", w.body.String(), status)
			}
		})
	}
}

func TestFenceDuringRevalidation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, true)
		b.origin.handlers[""] = scriptedResponse([]byte("200\nCache-Control: max-age=9, stale-while-revalidate=60\nETag: \"1\"\n\nold"))
		b.get("/a", "")
		time.Sleep(10 * time.Second)
		b.origin.handlers[""] = scriptedResponse([]byte("304\nX-Delay: 1s\nCache-Control: max-age=60\nETag: \"1\"\n\n"))
		if w := b.do(context.Background(), b.request("GET", "/a")); w.body.String() != "old" {
			t.Fatalf("stale while revalidated: %q", w.body.String())
		}
		synctest.Wait()
		b.cache.purges.Fence()
		b.origin.mu.Lock()
		b.origin.handlers[""] = scriptedResponse([]byte("200\nX-Delay: 1s\nCache-Control: max-age=60\nETag: \"2\"\n\nnew"))
		b.origin.mu.Unlock()
		time.Sleep(5 * time.Second)
		if w := b.do(context.Background(), b.request("GET", "/a")); w.body.String() != "new" {
			t.Errorf("after the fence: %q, %s", w.body.String(), w.sentHeader.Get("Cache-Status"))
		}
	})
}

// A fetch that began during the fence is shared and stored, even if another URL is purged meanwhile.
func TestUnrelatedPurgeDuringFence(t *testing.T) {
	for _, disk := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, route.Host{}, disk)
			useNumberedOrigin(b, "Cache-Control: max-age=60")
			b.cache.purges.Fence()
			var first, second *recorder
			var all sync.WaitGroup
			all.Go(func() { first = b.do(context.Background(), b.request("GET", "/a")) })
			synctest.Wait()
			b.purge(purged.Purge{Kind: purged.Group, Host: "a.test", Name: "other"})
			all.Go(func() { second = b.do(context.Background(), b.request("GET", "/a")) })
			all.Wait()
			if first.body.String() != "1" || second.body.String() != "1" {
				t.Errorf("before the purge %q, after it %q, want both from fetch 1", first.body.String(), second.body.String())
			}
			w := b.do(context.Background(), b.request("GET", "/a"))
			if status := w.sentHeader.Get("Cache-Status"); w.body.String() != "1" || !strings.Contains(status, "; hit;") {
				t.Errorf("a later request got %q, %s, want a hit from fetch 1", w.body.String(), status)
			}
		})
	}
}
