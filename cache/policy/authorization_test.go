package policy_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/request/route"
)

// loginRoutes returns routes by name. All have stale windows.
func loginRoutes() map[string]*route.Route {
	all := []string{"no-cache", "no-store", "private", "vary"}
	routes := map[string]*route.Route{}
	for name, rules := range map[string][]route.Freshness{
		"default":         nil,
		"hour":            {{Lifetime: time.Hour}},
		"forced hour":     {{Lifetime: time.Hour, Force: true}},
		"forced zero":     {{Force: true}},
		"ignore":          {{Ignore: all}},
		"everything":      {{Lifetime: time.Hour, Force: true, Ignore: all}},
		"keyed by logins": {{Lifetime: time.Hour, Force: true, Ignore: all}},
	} {
		c := route.Cache{Freshness: rules}
		if name == "keyed by logins" {
			c.Key.Headers = []string{"Authorization"}
		}
		rt := routeWith(route.Policy{Cache: c})
		rt.StaleWhileRevalidate = time.Minute
		rt.StaleIfError = time.Minute
		routes[name] = rt
	}
	return routes
}

func TestRulesDoNotExtendTheSharingOfLogins(t *testing.T) {
	routes := loginRoutes()
	for _, c := range []struct{ route, response, want string }{
		{"default", "cc: must-revalidate|last-modified: @-100", "authorization"},
		{"default", "cc: must-revalidate|last-modified: @0", "authorization"},
		{"default", "cc: must-revalidate|last-modified: @-100|vary: Authorization", ""},
		{"default", "cc: must-revalidate, no-cache|last-modified: @-100", ""},
		{"default", "cc: must-revalidate", ""},
		{"default", "cc: must-revalidate|expires: @60", ""},
		{"default", "cc: public|last-modified: @-100", "authorization"},
		{"default", "cc: public, max-age=0", ""},
		{"default", "cc: public, max-age=0, stale-while-revalidate=60", "authorization"},
		{"default", "cc: public, stale-if-error=60", "authorization"},
		{"default", "cc: s-maxage=0, stale-if-error=60", "authorization"},
		{"default", "cc: must-revalidate, max-age=0, stale-if-error=60", ""},
		{"default", "cc: public, max-age=60, no-store, must-understand", ""},
		{"hour", "cc: must-revalidate", "authorization"},
		{"hour", "cc: must-revalidate, max-age=60", ""},
		{"hour", "cc: public, no-cache", ""},
		{"hour", "cc: public", "authorization"},
		{"forced hour", "cc: must-revalidate, max-age=3599", "authorization"},
		{"forced hour", "cc: must-revalidate, max-age=3600", ""},
		{"forced hour", "cc: must-revalidate, max-age=0|vary: authorization", ""},
		{"forced hour", "cc: public, max-age=0", "authorization"},
		{"forced hour", "cc: public, max-age=0|age: 3600", "authorization"},
		{"forced hour", "cc: public|expires: 0", "authorization"},
		{"forced hour", "cc: public, max-age=60, no-cache", "authorization"},
		{"forced hour", "cc: public, max-age=1", ""},
		{"forced hour", "cc: s-maxage=0, max-age=60", "authorization"},
		{"forced hour", "cc: s-maxage=1, max-age=0", ""},
		{"forced hour", "cc: public, max-age=60|cdn-cache-control: public, max-age=0", "authorization"},
		{"forced zero", "cc: must-revalidate, max-age=0", ""},
		{"forced zero", "cc: public, no-cache", ""},
		{"forced zero", "cc: public, no-cache, stale-if-error=60", "authorization"},
		{"ignore", "cc: public, no-cache|last-modified: @-100", "authorization"},
		{"ignore", "cc: public, no-cache, max-age=0, stale-while-revalidate=60", "authorization"},
		{"ignore", "cc: public, no-cache, stale-while-revalidate=60", "authorization"},
		{"ignore", "cc: public, no-cache, stale-if-error=60", "authorization"},
		{"ignore", "cc: public, no-cache", ""},
		{"ignore", "cc: private, s-maxage=60", "authorization"},
		{"ignore", "cc: private, must-revalidate", "authorization"},
		{"ignore", "cc: public, max-age=60|vary: Authorization", "authorization"},
		{"ignore", "cc: public, max-age=60|vary: *", "authorization"},
		{"ignore", "cc: public, max-age=60|vary: Origin", ""},
		{"everything", "cc: no-store, no-cache, must-revalidate", "authorization"},
		{"keyed by logins", "cc: no-store, no-cache, must-revalidate", ""},
	} {
		rt := routes[c.route]
		p := received(rt, 200, `etag: "1"|`+c.response)
		_, why := policy.Storable(request(rt, "authorization: a"), p, 1)
		check(t, why.String(), c.want, "route %q, reason for %q", c.route, c.response)
		ok, _ := policy.Storable(request(rt, ""), p, 1)
		check(t, ok, true, "route %q, %q is stored for a guest", c.route, c.response)
	}
}

// Unless the origin has made a response public, a guest gets it only when the origin's own headers allow that.
func TestNoRuleGivesAGuestMoreThanTheOriginAllows(t *testing.T) {
	words := []string{"public", "must-revalidate", "no-cache", "no-store", "private", "max-age=0", "max-age=60",
		"s-maxage=0", "stale-while-revalidate=30", "stale-if-error=30"}
	routes := loginRoutes()
	delete(routes, "keyed by logins")
	for set := range 1 << len(words) {
		var said []string
		for i, word := range words {
			if set&(1<<i) != 0 {
				said = append(said, word)
			}
		}
		says := func(word string) bool { return slices.Contains(said, word) }
		forbidden := says("no-store") || says("private") || says("no-cache")
		if says("public") && says("max-age=60") && !forbidden && !says("max-age=0") && !says("s-maxage=0") {
			continue
		}
		text := "cc: " + strings.Join(said, ", ")
		own := stored(text) // without rules, and without a date to guess from
		for name, rt := range routes {
			for _, response := range []string{text + "|last-modified: @-100000", text + `|etag: "1"`} {
				p := received(rt, 200, response)
				if ok, _ := policy.Storable(request(rt, "authorization: a"), p, 1); !ok {
					continue
				}
				shared := p.Response(rt)
				for _, age := range []float64{0, 45, 61, 100} {
					if servesUnasked(shared, age) && (forbidden || !own.HasStatedTTL() || !servesUnasked(own, age)) {
						t.Errorf("route %q: a guest gets %q at age %v, want a fetch", name, response, age)
					}
				}
			}
		}
	}
}

func servesUnasked(p *policy.Response, age float64) bool {
	return p.Usable(after(age)) != policy.UseValidate || p.UsableOnError(after(age))
}
