package policy_test

import (
	"strings"
	"testing"
	"time"

	"edgecdn/cache/cachekey"
	"edgecdn/cache/policy"
	"edgecdn/request/route"
)

// sharedCredentials lists the credentials whose response is stored for everybody.
func sharedCredentials(rt *route.Route, status int, response string) string {
	var shared []string
	for _, name := range []string{"cookie", "x-api-key", "authorization"} {
		r, p := request(rt, name+": a=1"), received(rt, status, response)
		p.SetCredentials(cachekey.AppendCredentials(nil, r))
		if ok, _ := policy.Storable(r, p, 1); ok {
			shared = append(shared, name)
		}
	}
	return strings.Join(shared, " ")
}

// The cases follow the table in docs/reference/http-caching.md.
func TestOnlyTheOriginPermitsSharing(t *testing.T) {
	const all, image = "cookie x-api-key authorization", "content-type: image/png|"
	override := ruled(route.Freshness{Lifetime: time.Minute, Force: true, Status: []string{"200", "3xx"},
		Ignore: []string{"private", "no-store", "no-cache"}})
	for _, c := range []struct {
		status         int
		response, want string
	}{
		{200, image + "cc: private, s-maxage=60", ""},
		{200, image + "cc: no-store, public, max-age=60", ""},
		{200, image + "cc: s-maxage=60|x-nextjs-prerender: 1", ""},
		{200, "content-type: text/html|cc: s-maxage=31536000|x-nextjs-cache: HIT", ""},
		{200, image + "cc: public, max-age=60, must-revalidate|x-nextjs-cache: HIT", all},
		{200, image + "cc: no-cache, max-age=60", ""},
		{200, image + "cc: public, max-age=0", ""},
		{200, "content-type: text/html|cc: public, max-age=60", all},
		{200, "content-type: text/html|cc: s-maxage=60", all},
		{200, "content-type: text/html|cdn-cache-control: max-age=60", "cookie x-api-key"},
		{200, "content-type: text/html|cc: max-age=60, must-revalidate", "authorization"},
		{200, "content-type: text/html|expires: @60", ""},
		{200, "content-type: application/ld+json|cc: max-age=60", ""},
		{200, "content-type: text/xml|cc: max-age=60", ""},
		{200, "content-type: Text/Plain ; charset=utf-8|cc: max-age=60", ""},
		{200, "content-type: text/csv|cc: max-age=60", ""},
		{200, "content-type: text/x-component|cc: max-age=60", ""},
		{200, "content-type: text/vnd.turbo-stream.html|cc: max-age=60", ""},
		{200, "content-type: text/calendar|cc: max-age=60", ""},
		{200, "content-type: text/css|cc: max-age=60", ""},
		{200, "content-type: text/javascript; charset=utf-8|cc: max-age=60", ""},
		{200, "content-type: application/pdf|cc: max-age=60", ""},
		{200, image + "content-disposition: Attachment; filename=a|cc: max-age=60", ""},
		{301, "location: /ann|cc: max-age=60", ""},
		{302, image + "location: /ann|cc: max-age=60", ""},
		{302, "location: /all|cc: public, max-age=60", all},
		{200, image + "cc: max-age=60", ""},
		{200, "content-type: image/svg+xml|content-disposition: inline|expires: @60", ""},
		{200, "content-type: application/zip|cc: max-age=60", ""},
		{200, "content-type: application/vnd.apple.mpegurl|cc: max-age=60", ""},
		{404, image + "cc: max-age=60", ""},
		{200, image + "cc: public|expires: @60", all},
		{200, image + "cc: public|last-modified: @-9000", ""},
		{200, image + "last-modified: @-9000", ""},
		{200, image, ""},
	} {
		for name, rt := range map[string]*route.Route{"no rule": routeWith(route.Policy{}), "a forced TTL": override} {
			check(t, sharedCredentials(rt, c.status, c.response), c.want, "%d %s with %s", c.status, c.response, name)
		}
	}
	guessed := image + "cc: public|last-modified: @-9000"
	check(t, sharedCredentials(plain, 200, guessed), "", "public with a guessed TTL")
	check(t, sharedCredentials(defaultTTL, 200, guessed), "", "public with a rule's TTL")
}

func TestExcludedCookiesNeedOnlyATTL(t *testing.T) {
	for cookies, want := range map[string]string{
		"!*": "cookie", "!a": "cookie", "* !a": "cookie", "b": "", "b* !a": "",
	} {
		rt := routeWith(route.Policy{Cache: route.Cache{Key: route.Key{Cookies: strings.Fields(cookies)}}})
		check(t, sharedCredentials(rt, 200, "content-type: text/html|cc: max-age=60"), want, "key.cookies %s", cookies)
		check(t, sharedCredentials(rt, 200, "content-type: image/png|last-modified: @-9000"), "", "%s, no TTL", cookies)
	}
}

func TestIgnoringVaryPermitsNoSharing(t *testing.T) {
	rt := ruled(route.Freshness{Ignore: []string{"vary"}})
	for vary, want := range map[string]string{
		"Origin": "cookie x-api-key authorization", "Origin, Cookie": "authorization", "X-API-Key": "authorization",
		"*": "",
	} {
		check(t, sharedCredentials(rt, 200, "cc: public, max-age=60|vary: "+vary), want, "Vary: %s", vary)
	}
}
