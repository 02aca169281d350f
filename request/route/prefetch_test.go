package route

import (
	"strings"
	"testing"
)

func TestUnknownPrefetchModeIsRefused(t *testing.T) {
	h := simpleHost("web", "*")
	h.Routes = []Path{{Path: "/a", Cache: Cache{Prefetch: "true"}}}
	_, err := NewTable([]Host{h})
	if err == nil || !strings.Contains(err.Error(), `routes[0].cache.prefetch: "true" is not a valid prefetch mode`) {
		t.Errorf("got %v", err)
	}
}

func TestPrefetchRuleDoesNotSplitTheCacheKey(t *testing.T) {
	h := simpleHost("web", "*")
	h.Rules = []Rule{{When: When{Conditions: Conditions{Methods: []string{"GET"}}}, Cache: Cache{Prefetch: PrefetchOnHover}}}
	matched, err := newTable(t, h).Match("h", "/")
	if err != nil {
		t.Fatal(err)
	}
	applied, err := matched.Apply(&Request{Method: "GET", Target: "/"})
	if err != nil {
		t.Fatal(err)
	}
	if applied.Prefetch != PrefetchOnHover || applied.HostPrefetch != PrefetchOnPress || applied.RulesKey != "" {
		t.Errorf("prefetch %q, of the host %q, key %q", applied.Prefetch, applied.HostPrefetch, applied.RulesKey)
	}
}
