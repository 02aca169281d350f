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

	"edgecdn/internal/testlevel"
)

// memberSecret is in a member's credentials, and in each response to them.
const memberSecret = "secret-of-ann"

var memberCredentials = map[string]string{
	"Authorization": "Bearer " + memberSecret,
	"Cookie":        "session=" + memberSecret,
	"X-Api-Key":     memberSecret,
	"X-Customer-Id": memberSecret,
}

// frameworkCacheControl has what applications send unless their developers think about caching.
var frameworkCacheControl = map[string]string{
	"PHP":     "no-store, no-cache, must-revalidate",
	"Rails":   "max-age=0, private, must-revalidate",
	"Express": "public, max-age=0",
	"none":    "",
}

// serveMembers recognises a member by any of memberCredentials. Other headers choose the kind of response.
// The body is a GraphQL result, so that it suits every route.
func serveMembers(w http.ResponseWriter, r *http.Request) {
	visitor := "a guest"
	for name := range memberCredentials {
		if strings.Contains(r.Header.Get(name), memberSecret) {
			visitor = memberSecret
		}
	}
	if control := frameworkCacheControl[r.Header.Get("Test-Framework")]; control != "" {
		w.Header().Set("Cache-Control", control)
	}
	w.Header().Set("Content-Type", r.Header.Get("Test-Type"))
	w.Header().Set("Last-Modified", "Mon, 05 Jan 2015 10:00:00 GMT")
	status, _ := strconv.Atoi(r.Header.Get("Test-Status"))
	w.WriteHeader(cmp.Or(status, http.StatusOK))
	fmt.Fprintf(w, `{"data": {"me": %q}}`, visitor)
}

// Each example of the manual and of deploy/ that has a lifetime in cache.freshness runs before an origin with members.
// A member visits, and then a guest.
func TestExamplesWithATTLKeepMembersApart(t *testing.T) {
	origin := httptest.NewServer(http.HandlerFunc(serveMembers))
	t.Cleanup(origin.Close)
	for i, e := range findTTLExamples(t) {
		if testlevel.Race && i%4 != 0 {
			continue
		}
		t.Run(e.name, func(t *testing.T) {
			p := prepareExample(t, e)
			site := startRuleSite(t, "origins: {members: {url: "+origin.URL+", breaker: {\"off\": true}}}\n"+p.hostsYAML)
			v := newMemberVisits(t, site, p)
			for name, value := range memberCredentials {
				if leaks := v.leaks(name, value); leaks != nil {
					t.Errorf("a guest got the response to a member's %s, which no example may allow: %v", name, leaks[0])
				}
			}
			for _, rule := range p.unreached {
				t.Errorf("no request of this test reached the rule %s: extend targetsOf to its conditions", rule)
			}
		})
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
	header.Set("Test-Framework", p.framework)
	header.Set("Test-Status", p.status)
	header.Set("Test-Type", p.mediaType)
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
