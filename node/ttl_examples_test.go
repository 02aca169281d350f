package node

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// sharingExamples lists the examples in which a guest can get the response to a member's session cookie. An example
// that shares HTML needs a warning: words that must stand in its section, table row or file.
var sharingExamples = map[string]struct{ reason, warning string }{
	"deploy/edge.yaml": {
		"a route for static files, commented out", "use it only for paths that are the same for every visitor"},
	"deploy/examples/package-files.yaml": {
		"the origins are buckets, which get no cookies", "Everybody gets the same copy"},
	"deploy/examples/video.yaml": {
		"playlists, segments and a bucket, which all viewers share", "Every viewer gets the same copy"},
	"docs/guides/video.md: Video": {
		"playlists, segments and a bucket, which all viewers share", "Every viewer gets the same copy"},
	"docs/guides/caching.md: Set a TTL": {
		"a route for static files", "set a TTL only on paths that are the same for everybody"},
	"docs/guides/caching.md: Set a browser TTL": {
		"a route for static files", "Everybody gets the same copy"},
	"docs/guides/caching.md: Cache 404": {
		"only 404 responses, for a minute", "Everybody gets the same 404 page"},
	"docs/guides/packages.md: Pull from an origin": {
		"only package files, whose clients send no cookies", ""},
	"docs/guides/migrating.md: From nginx, Varnish, Caddy and CDN rules": {
		"a route for static files", "only on routes that are the same for everybody"},
	"docs/guides/migrating.md: proxy_cache_valid 200 1h; proxy_cache_valid 404 1m;": {
		"it translates a directive that shares the same responses", "shares members' pages"},
	"docs/guides/migrating.md: proxy_ignore_headers Cache-Control;": {
		"it translates a directive that shares the same responses", "shares members' pages"},
	"docs/guides/migrating.md: set beresp.ttl = 1h;": {
		"it translates one statement, and the row for cookies is beside it", "shares members' pages"},
	"docs/guides/migrating.md: Cloudflare: edge TTL and browser TTL": {
		"it translates a rule that shares the same responses", "This shares even private pages"},
	"docs/guides/not-cached.md: replaces a 4xx that is not cacheable; if that is the same for all, " +
		"give it a TTL with cache.freshness": {
		"only a refusal that is the same for everybody", "If the origin refuses every visitor alike"},
	"docs/reference/configuration.md: status": {
		"only permanent redirects", "everybody gets that redirect"},
	"docs/reference/configuration.md: types": {
		"only style sheets and fonts", "do not list a type that can be personal"},
	"docs/reference/configuration.md: lifetime": {
		"a route for static files", "keep personal pages out of this folder"},
	"docs/reference/configuration.md: force": {
		"a route for static files", "keep personal pages out of this folder"},
	"docs/tutorials/1-cache.md: Set a TTL": {
		"one path of the sample origin", "Everybody then gets the same copy"},
}

// memberSecret is in a member's credentials, and in each response to them.
const memberSecret = "secret-of-ann"

// frameworkCacheControl has what applications send unless their developers think about caching.
var frameworkCacheControl = map[string]string{
	"PHP":     "no-store, no-cache, must-revalidate",
	"Rails":   "max-age=0, private, must-revalidate",
	"Express": "public, max-age=0",
	"none":    "",
}

// serveMembers recognises a member by Authorization or a session cookie. Other headers choose the kind of response.
// The body is a GraphQL result, so that it suits every route.
func serveMembers(w http.ResponseWriter, r *http.Request) {
	visitor := "a guest"
	if strings.Contains(r.Header.Get("Authorization")+r.Header.Get("Cookie"), memberSecret) {
		visitor = memberSecret
	}
	if control := frameworkCacheControl[r.Header.Get("X-Framework")]; control != "" {
		w.Header().Set("Cache-Control", control)
	}
	w.Header().Set("Content-Type", r.Header.Get("X-Type"))
	w.Header().Set("Last-Modified", "Mon, 05 Jan 2015 10:00:00 GMT")
	status, _ := strconv.Atoi(r.Header.Get("X-Status"))
	w.WriteHeader(cmp.Or(status, http.StatusOK))
	fmt.Fprintf(w, `{"data": {"me": %q}}`, visitor)
}

// Each example of the manual and of deploy/ that has a lifetime in cache.freshness runs before an origin with members.
// A member visits, and then a guest.
func TestExamplesWithATTLKeepMembersApart(t *testing.T) {
	origin := httptest.NewServer(http.HandlerFunc(serveMembers))
	t.Cleanup(origin.Close)
	unknown := maps.Clone(sharingExamples)
	for _, e := range findTTLExamples(t) {
		delete(unknown, e.name)
		t.Run(e.name, func(t *testing.T) {
			p := prepareExample(t, e)
			site := startRuleSite(t, "origins: {members: {url: "+origin.URL+", breaker: {\"off\": true}}}\n"+p.hostsYAML)
			v := newMemberVisits(t, site, p)
			if leaks := v.leaks("Authorization", "Bearer "+memberSecret); leaks != nil {
				t.Errorf("a guest got the response to Authorization, which no example may allow: %v", leaks[0])
			}
			checkSharingIsListed(t, e, v.leaks("Cookie", "session="+memberSecret))
			for _, rule := range p.unreached {
				t.Errorf("no request of this test reached the rule %s: extend targetsOf to its conditions", rule)
			}
		})
	}
	for name := range unknown {
		t.Errorf("sharingExamples lists %q, but there is no such example: rename or remove the entry", name)
	}
}

func checkSharingIsListed(t *testing.T, e ttlExample, leaks []memberProbe) {
	entry, listed := sharingExamples[e.name]
	page := slices.IndexFunc(leaks, func(p memberProbe) bool { return p.mediaType == "text/html" })
	switch {
	case leaks == nil && listed:
		t.Errorf("this example shares nothing: remove %q from sharingExamples", e.name)
	case leaks == nil:
	case entry.reason == "":
		t.Errorf("a guest got the response to a member's session cookie: %v\n"+
			"Add key: {only: true} to the example's cache block. If it is meant to share, as a route for static files\n"+
			"is, add this line to sharingExamples in node/ttl_examples_test.go:\n"+
			"\t%q: {\"WHY IT MAY SHARE\", \"WORDS OF THE WARNING BESIDE IT, IF IT CAN MATCH PAGES\"},", leaks[0], e.name)
	case page >= 0 && entry.warning == "":
		t.Errorf("this example can share a member's page: %v\n"+
			"Write a warning in its section, table row or file, and quote it in sharingExamples.", leaks[page])
	case !strings.Contains(strings.Join(strings.Fields(e.beside), " "), entry.warning):
		t.Errorf("want the warning %q in the example's section, table row or file. "+
			"If you have reworded it, quote the new words in sharingExamples.", entry.warning)
	}
}

// memberProbe is a URL and the origin's way to respond to it.
type memberProbe struct {
	domain, target, framework string
	responseKind
}

func (p memberProbe) String() string {
	return fmt.Sprintf("%s with status %s, type %s and Cache-Control %q",
		p.target, p.status, p.mediaType, frameworkCacheControl[p.framework])
}

// memberVisits sends the probes of an example.
type memberVisits struct {
	t       *testing.T
	example *preparedExample
	address string
	client  http.Transport
	probes  []memberProbe
	names   int // each pair of visits has a host name of its own, and so an empty cache
}

func newMemberVisits(t *testing.T, site *ruleSite, example *preparedExample) *memberVisits {
	listeners, _ := site.server.Addresses()
	v := &memberVisits{t: t, example: example, address: listeners[0]}
	t.Cleanup(v.client.CloseIdleConnections)
	for _, h := range example.hosts {
		for _, target := range h.targets {
			for _, kind := range h.responses {
				kind.mediaType = cmp.Or(kind.mediaType, typeOfTarget(target))
				for _, framework := range slices.Sorted(maps.Keys(frameworkCacheControl)) {
					if p := (memberProbe{h.domain, target, framework, kind}); !slices.Contains(v.probes, p) {
						v.probes = append(v.probes, p)
					}
				}
			}
		}
	}
	return v
}

// typeOfTarget takes a target for a page, unless it is a GraphQL query or has the extension of another kind of file.
func typeOfTarget(target string) string {
	file, query, _ := strings.Cut(target, "?")
	switch {
	case strings.HasPrefix(query, "query="):
		return "application/json"
	case slices.Contains([]string{"", ".html", ".htm", ".php"}, path.Ext(file)):
		return "text/html"
	}
	return "application/octet-stream"
}

// leaks returns the probes in which a guest got the response to a member with this header.
func (v *memberVisits) leaks(name, value string) (leaks []memberProbe) {
	for _, p := range v.probes {
		v.names++
		v.visit(p, http.Header{name: {value}})
		if strings.Contains(v.visit(p, http.Header{}), memberSecret) {
			leaks = append(leaks, p)
		}
	}
	return leaks
}

// visit returns the body of the response.
func (v *memberVisits) visit(p memberProbe, header http.Header) string {
	r, err := http.NewRequestWithContext(v.t.Context(), http.MethodGet, "http://"+v.address+p.target, nil)
	if err != nil {
		v.t.Fatal(err)
	}
	header.Set("X-Framework", p.framework)
	header.Set("X-Status", p.status)
	header.Set("X-Type", p.mediaType)
	r.Header = header
	r.Host = fmt.Sprintf("visit%d.%s", v.names, p.domain)
	resp, err := v.client.RoundTrip(r)
	if err != nil {
		v.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		v.t.Fatal(err)
	}
	delete(v.example.unreached, resp.Header.Get("Cache-Control"))
	return string(body)
}
