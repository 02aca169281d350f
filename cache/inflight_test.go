package cache

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cache/purged"
	"edgecdn/request/route"
)

// A slow fetch keeps later purges in the table and in the log, but only while both have space.
func TestSlowFetchYieldsToPurges(t *testing.T) {
	for _, tt := range []struct {
		fills                    string
		purges, names, nameBytes int
	}{{"the table", 27, 10_000, 0}, {"the log", 135, 64, 16_000}} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, route.Host{}, false)
			b.origin.handlers[""] = scriptedResponse([]byte("200\nCache-Control: max-age=9000\nCache-Tag: g\nX-Delay: 5m\n\na"))
			var fetch sync.WaitGroup
			fetch.Go(func() { b.do(t.Context(), b.request("GET", "/a")) })
			synctest.Wait()
			var last uint64
			first := b.purge(purged.Purge{Kind: purged.Group, Host: "a.test", Name: "g"})
			all, padding := make([]purged.Purge, tt.names), strings.Repeat("x", tt.nameBytes)
			for i := range tt.purges {
				if i == tt.purges/4 && b.cache.purges.SweptOrder() >= first {
					t.Errorf("the fetch was given up although %s has space", tt.fills)
				}
				for j := range all {
					all[j] = purged.Purge{Kind: purged.Group, Host: "a.test", Name: fmt.Sprint(padding, i, "-", j)}
				}
				var err error
				if last, err = b.cache.purges.Purge(all); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
			}
			time.Sleep(5 * time.Second)
			if b.cache.purges.SweptOrder() < last || b.cache.purges.NeedsSpace() {
				t.Errorf("a slow fetch keeps %s full, want the purges swept", tt.fills)
			}
			fetch.Wait()
			b.origin.handlers[""] = textOrigin(compressibleText(2000, "x"))
			if status := b.do(t.Context(), b.request("GET", "/a")).sentHeader.Get("Cache-Status"); strings.Contains(status, "; hit;") {
				t.Errorf("%s: %s, want a miss: the fetch began before its purge", tt.fills, status)
			}
		})
	}
}
