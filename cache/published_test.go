package cache

import (
	"testing"
	"testing/synctest"

	"edgecdn/request/route"
)

// The compressed copy of a published file is reused by later versions of the same site, but not by
// other sites. It is served inline without allocating.
func TestPublishedCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, version := newFixture(t, route.Host{}, false), "1"
		table, err := route.NewTable([]route.Host{{Names: []string{"*"}, Origin: route.Published}})
		if err != nil {
			t.Fatal(err)
		}
		table.SetVersions(func(*route.Route) func(string) string { return func(string) string { return version } })
		b.routes = table
		for _, tt := range []struct{ host, version, etag string }{
			{"a.test", "1", `"1-edge-br-stream"`}, {"b.test", "1", `"1-edge-br-stream"`}, {"a.test", "2", `"1-edge-br"`},
		} {
			text := compressibleText(2000, tt.host)
			b.authority, version, b.origin.handlers[""] = tt.host, tt.version, textOrigin(text)
			if w := b.get("/a", "br"); w.sentHeader.Get("Etag") != tt.etag || decodedBody(w) != string(text) {
				t.Error(tt, w.sentHeader)
			}
		}
		r := b.request("GET", "/a", acceptEncoding("br"))
		allocations := testing.AllocsPerRun(100, func() {
			hit, ok := b.cache.Lookup(r)
			if !ok {
				t.Fatal("no inline hit")
			}
			hit.Release()
		})
		if allocations != 0 || hitCoding(b.cache, r) != "br" {
			t.Error(allocations, "allocations, coding", hitCoding(b.cache, r))
		}
	})
}
