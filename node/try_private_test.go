package node

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

// Guests get a 404 with a TTL and the headers in the query, and then /index.html. Members get the page.
func TestTryAndFallbackKeepRestrictionsOfDiscardedResponses(t *testing.T) {
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/index.html" {
			w.Header().Set("Cache-Control", "public, max-age=60")
			w.Header().Set("X-Edge", "max-age=60")
		} else if r.Header.Get("Cookie") == "" {
			w.Header().Set("Expires", "Fri, 01 Jan 2100 00:00:00 GMT")
			for name, values := range r.URL.Query() {
				w.Header().Set(name, values[0])
			}
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprintln(w, r.URL.Path)
	}))
	t.Cleanup(app.Close)
	const routes = `routes: [{path: /strip, cache: {strip_set_cookie: true}}, {path: /target, cache: {targets: [X-Edge]}},
    {path: /ignore, cache: {freshness: [{status: ["404"], lifetime: 1m, ignore: [no-store]}]}},
    {path: /marker, cache: {no_store_headers: [X-User], freshness: [{status: ["200"], lifetime: 1m, ignore: [private]}]}}]`
	s := startRuleSite(t, `
origins: {spa: {url: `+app.URL+`, try: ["{path}", "{path}.html", /index.html]}, app: {url: `+app.URL+`}, shell: {url: `+app.URL+`}}
hosts:
  - {names: [try.test], origin: spa, `+routes+`}
  - {names: [fallback.test], origin: app, fallback: {origins: [shell], statuses: [404], rewrite: {to: /index.html}}, `+routes+`}`)
	for _, host := range []string{"try.test", "fallback.test"} {
		for _, c := range [][2]string{
			{"/a", "Cache-Control=private"}, {"/a", "Cache-Control=no-store"}, {"/a", "Set-Cookie=a"}, {"/a", "Vary=Cookie"}, {"/a", "Vary=*"}, {"/a", "Expires=0"},
			{"/strip", "Cache-Control=private"}, {"/target", "Cache-Control=private"}, {"/target", "X-Edge=no-store"}, {"/marker", "X-User=guest"},
		} {
			get := "GET " + c[0] + "?" + c[1]
			s.expect(host, get+" > 200 | saw /index.html", get+" | Cookie: user=ann > 200 | saw "+c[0])
		}
		s.expect(host, "GET /a?Vary=Cookie > 200"+wantCacheHit)
		for _, target := range []string{
			"/a?A=b", "/strip?Set-Cookie=a", "/ignore?Cache-Control=no-store", "/a?Cache-Control=no-store&CDN-Cache-Control=max-age=9",
		} {
			s.expect(host, "GET "+target+" > 200"+wantCacheStored, "GET "+target+" | Cookie: user=ann > 200"+wantCacheHit)
		}
	}
}
