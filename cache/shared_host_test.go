package cache

import (
	"context"
	"testing"
	"testing/synctest"

	"edgecdn/cache/cachekey"
	"edgecdn/cache/purged"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// After key.host is set to false, responses stored earlier are not shared, because a purge of another
// host would miss them.
func TestEnablingSharedKeysStartsEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		shared := func(host *bool) {
			policy := route.Policy{Origin: "o", Cache: route.Cache{Key: route.Key{Host: host}}}
			table, err := route.NewTable([]route.Host{{Names: []string{"a.test", "b.test"}, Policy: policy}})
			if err != nil {
				t.Fatal(err)
			}
			b.routes = table
		}
		get := func(authority, want string) {
			t.Helper()
			b.authority = authority
			if w := b.do(context.Background(), b.request("GET", "/a")); w.body.String() != want {
				t.Errorf("%s: %q, want %q: %s", authority, w.body.String(), want, w.sentHeader.Get("Cache-Status"))
			}
		}
		b.origin.handlers[""] = scriptedResponse([]byte("200\nCache-Control: max-age=60\n\nold"))
		shared(nil)
		get("a.test", "old")
		b.origin.handlers[""] = scriptedResponse([]byte("200\nCache-Control: max-age=60\n\nnew"))
		shared(new(false))
		b.purge(purged.Purge{Kind: purged.Host, Host: "b.test"})
		get("b.test", "new")
		get("a.test", "new")
	})
}

// A purge finds the responses of a path that hosts share, even if the host's other paths are not shared
// or have no origin.
func TestPurgeOfPathSharedByHosts(t *testing.T) {
	shares := route.Policy{Origin: "o", Cache: route.Cache{Key: route.Key{Host: new(false)}}}
	for name, host := range map[string]route.Host{
		"others do not share":   {Policy: route.Policy{Origin: "o"}},
		"others have no origin": {},
	} {
		for kind, purge := range map[string]purged.Purge{
			"host":   {Kind: purged.Host, Host: "b.test"},
			"prefix": {Kind: purged.Prefix, Host: "b.test", Name: "/shared"},
			"group":  {Kind: purged.Group, Host: "b.test", Name: "g"},
		} {
			synctest.Test(t, func(t *testing.T) {
				host.Names = []string{"a.test", "b.test"}
				host.Routes = []route.Path{{Path: "/shared/*", Policy: shares}}
				table, err := route.NewTable([]route.Host{host})
				if err != nil {
					t.Fatal(err)
				}
				b := newFixture(t, route.Host{}, false)
				b.routes = table
				b.authority = "a.test"
				for _, want := range []string{"old", "new"} {
					b.origin.handlers[""] = scriptedResponse([]byte("200\nCache-Control: max-age=60\nCache-Tag: g\n\n" + want))
					if w := b.do(context.Background(), b.request("GET", "/shared/x")); w.body.String() != want {
						t.Errorf("%s, purge by %s: %q, want %q: %s", name, kind, w.body.String(), want, w.sentHeader.Get("Cache-Status"))
					}
					b.purge(purge)
				}
			})
		}
	}
}

// Detecting a change of key rules allocates nothing.
func TestRulesChangedAllocatesNothing(t *testing.T) {
	rt := &route.Route{KeysSince: route.KeysSince{All: 3, Queries: 9}}
	for target, want := range map[string]bool{"/a": false, "/a?id=1": true} {
		r := &message.Request{Scheme: "https", Host: "www.example.com", Target: target, Route: rt}
		if cachekey.RulesChanged(r, 5) != want || !cachekey.RulesChanged(r, 2) || cachekey.RulesChanged(r, 9) {
			t.Errorf("%s: %v at 5, want %v", target, !want, want)
		}
		if n := testing.AllocsPerRun(100, func() { cachekey.RulesChanged(r, 5) }); n != 0 {
			t.Errorf("%s: %v allocations", target, n)
		}
	}
}

// A purge applies while its host is not configured and the key rules are unknown.
func TestPurgeOfUnconfiguredHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		serve := func(name string) {
			table, err := route.NewTable([]route.Host{{Names: []string{name},
				Origin: "o", Cache: route.Cache{Key: route.Key{Query: route.Query{Deny: []string{"utm_*"}}}}}})
			if err != nil {
				t.Fatal(err)
			}
			b.routes = table
		}
		serve("a.test")
		b.authority = "a.test"
		for _, want := range []string{"old", "new"} {
			b.origin.handlers[""] = scriptedResponse([]byte("200\nCache-Control: max-age=60\n\n" + want))
			if w := b.do(context.Background(), b.request("GET", "/a?id=1&utm_source=x")); w.body.String() != want {
				t.Errorf("%q, want %q: %s", w.body.String(), want, w.sentHeader.Get("Cache-Status"))
			}
			serve("b.test")
			b.purge(purged.Purge{Kind: purged.URL, Host: "a.test", Name: "/a?utm_source=y&id=1"})
			serve("a.test")
		}
	})
}
