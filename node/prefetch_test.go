package node

import (
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"edgecdn/admin/view"
	"edgecdn/request/measure"
	"edgecdn/server/wiretest"
)

const (
	chromiumClick = ` | Sec-Fetch-Dest: document | Sec-CH-UA: "Chromium"`
	edgesPrefetch = chromiumClick + ` | Sec-Speculation-Tags: "edge-cache"`
	rulesRequest  = `GET /.edge/prefetch.json | Sec-Fetch-Dest: speculationrules | Sec-CH-UA: "Chromium"`
	wantRules     = ` | Speculation-Rules: "/.edge/prefetch.json"`
	wantNoRules   = " | !Speculation-Rules"
	wantRefusal   = " > 412 | Cache-Control: no-store | Vary: ?" // the value is *, which a pattern cannot name
	wantClearing  = ` | Clear-Site-Data: "prefetchCache"`
)

// pageSite is a node without a trusted proxy, in front of an origin of HTML pages.
type pageSite struct {
	*ruleSite
	originRequests atomic.Int64
}

// startPageSite serves hosts from the origin "pages". A request chooses its response with the headers Test-Status and
// Test-Bytes, and with Send-NAME for each response header.
func startPageSite(t *testing.T, hosts string) *pageSite {
	t.Helper()
	s := new(pageSite)
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.originRequests.Add(1)
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set("Cache-Control", "max-age=600")
		for name, values := range r.Header {
			if name, ok := strings.CutPrefix(name, "Send-"); ok {
				w.Header()[name] = values
			}
		}
		status, _ := strconv.Atoi(r.Header.Get("Test-Status"))
		size, _ := strconv.Atoi(r.Header.Get("Test-Bytes"))
		w.WriteHeader(cmp.Or(status, http.StatusOK))
		_, _ = io.WriteString(w, strings.Repeat("a", cmp.Or(size, 3000)))
	}))
	t.Cleanup(origin.Close)
	s.ruleSite = startRuleSite(t, `
server: {http: ["127.0.0.1:0"], access_log: {format: off}}
origins: {pages: {url: "`+origin.URL+`"}, login: {url: "`+startLoginService(t)+`"}}
hosts:`+hosts)
	return s
}

// expectWithoutOrigin is like expect, but no request may reach the origin, not even in the background.
func (s *pageSite) expectWithoutOrigin(host string, lines ...string) {
	s.t.Helper()
	for _, line := range lines {
		before := s.originRequests.Load()
		s.expect(host, line)
		if s.originRequests.Load() != before {
			s.t.Errorf("%s: reached the origin: %s", host, line)
		}
	}
}

// rules returns the body of the response to a request for edge's rules.
func (s *pageSite) rules(host, query string, more ...string) string {
	s.t.Helper()
	listeners, _ := s.server.Addresses()
	req, err := http.NewRequest(http.MethodGet, "http://"+listeners[0]+"/.edge/prefetch.json"+query, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	req.Host = host
	req.Header = http.Header{"Sec-Fetch-Dest": {"speculationrules"}, "Sec-Ch-Ua": {`"Chromium"`}}
	for i := 0; i < len(more); i += 2 {
		req.Header.Set(more[i], more[i+1])
	}
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || !json.Valid(body) {
		s.t.Fatalf("%q, %v", body, err)
	}
	return string(body)
}

func TestOnlyStoredPagesForChromiumNameTheRules(t *testing.T) {
	s := startPageSite(t, `
  - names: [a.test]
    origin: pages
    cache: {prefetch: press}
    routes: [{path: /off/*, cache: {prefetch: off}}, {path: /blog/*, cache: {prefetch: hover}}]
  - {names: [plain.test], origin: pages}
  - {names: [part.test], routes: [{path: /docs/*, origin: pages, cache: {prefetch: press}}]}`)
	s.expect("a.test",
		"GET /"+chromiumClick+" > 200"+wantCacheStored+wantRules,
		"GET /"+chromiumClick+" > 200"+wantCacheHit+wantRules,
		"GET /"+edgesPrefetch+" > 200"+wantCacheHit+wantRules,
		"GET / > 200"+wantCacheHit+wantNoRules,
		"GET / | Sec-Fetch-Dest: document > 200"+wantNoRules,
		`GET / | Sec-Fetch-Dest: iframe | Sec-CH-UA: "Chromium" > 200`+wantNoRules,
		"GET /"+chromiumClick+" | Via: 1.1 proxy > 200"+wantNoRules,
		"GET /"+chromiumClick+" | CDN-Loop: other > 200"+wantNoRules,
		"GET /"+chromiumClick+" | Save-Data: on > 200"+wantNoRules,
		"GET /private"+chromiumClick+" | Send-Cache-Control: private > 200"+wantNoRules,
		"GET /text"+chromiumClick+" | Send-Content-Type: text/html-sandboxed > 200"+wantNoRules,
		"GET /gone"+chromiumClick+" | Test-Status: 404 > 404"+wantNoRules,
		"GET /own"+chromiumClick+` | Send-Speculation-Rules: "/own.json" > 200 | Speculation-Rules: "/own.json"`,
		"GET /off/a"+chromiumClick+" > 200"+wantNoRules,
		"GET /blog/a"+chromiumClick+` > 200 | Speculation-Rules: "/.edge/prefetch.json?hover"`)
	s.expect("plain.test", "GET /"+chromiumClick+" > 200"+wantNoRules, rulesRequest+" > 200 | Content-Type: text/html*")
	s.expect("part.test", "GET /docs/a"+chromiumClick+" > 200"+wantRules)
	for _, host := range []string{"a.test", "part.test"} {
		s.expectWithoutOrigin(host, rulesRequest+" > 200 | Content-Type: application/speculationrules+json | Cache-Control: no-store")
	}
	for _, tt := range []struct{ got, want string }{
		{s.rules("a.test", ""), `{"prefetch":[{"tag":"edge-cache",`},
		{s.rules("a.test", ""), `"eagerness":"conservative"`},
		{s.rules("a.test", "?hover"), `"eagerness":"moderate"`},
		{s.rules("a.test", "", "Via", "1.1 proxy"), "{}"},
		{s.rules("a.test", "", "Sec-Fetch-Dest", "document"), "{}"},
	} {
		if !strings.Contains(tt.got, tt.want) {
			t.Errorf("the rules are %s, want %s", tt.got, tt.want)
		}
	}
}

func TestTrustedProxyGetsNoPrefetchRules(t *testing.T) {
	s := startRuleSite(t, `
origins: {web: {url: WEB}}
hosts: [{names: [a.test], origin: web, cache: {prefetch: press}}]`)
	s.expect("a.test", "GET / | Say: Content-Type: text/html"+chromiumClick+" > 200"+wantCacheStored+wantNoRules)
}

func TestPrefetchGetsAFreshPageOrNothing(t *testing.T) {
	s := startPageSite(t, `
  - names: [a.test]
    origin: pages
    cache: {prefetch: hover}
    redirects: [{path: /away, to: "https://example.com/"}]
    routes:
      - {path: /off, cache: {prefetch: off}}
      - {path: /password, access: {users: {alice: "`+aliceHash+`"}}}
      - {path: /signed, access: {signed: {secrets: [0123456789abcdef0123456789abcdef]}}}
      - {path: /login, access: {ask: {origin: pages, path: /check}}}
      - {path: /saved, response: {set: {Content-Disposition: attachment}}}
      - {path: /office, access: {allow: [192.0.2.0/24]}}
    rules:
      - {when: {cookies: [member]}, cache: {bypass: true}}
      - {when: {path: [/fixed]}, respond: {type: text/html, text: fixed}}
  - {names: [plain.test], origin: pages}`)
	const expired = " | Send-Age: 700 | Send-Cache-Control: max-age=600"
	s.expect("a.test", "GET /page > 200", "GET /off > 200", "GET /saved > 200", "GET /password"+aliceAuthHeader+" > 200",
		"GET /login > 200", "GET /limit | Test-Bytes: 1048576 > 200", "GET /large | Test-Bytes: 1048577 > 200",
		"GET /stale"+expired+` | Send-ETag: "1" > 200`+wantCacheStored,
		"GET /revalidating"+expired+", stale-while-revalidate=9000 > 200"+wantCacheStored,
		"GET /moved | Test-Status: 301 | Send-Location: /page > 301", "GET /gone | Test-Status: 404 > 404",
		"GET /text | Send-Content-Type: text/plain > 200", "GET /private | Send-Cache-Control: private > 200",
		"GET /file | Send-Content-Disposition: attachment > 200", "GET /inline | Send-Content-Disposition: Inline > 200",
		"GET /languages | Send-Vary: X-Language | X-Language: de > 200")
	s.expect("plain.test", "GET /page > 200")

	served := []string{"/page", "/limit", "/inline", "/languages | X-Language: de", "/page | Accept-Encoding: gzip", "/page | Cache-Control: no-cache"}
	for _, request := range served {
		s.expectWithoutOrigin("a.test", "GET "+request+edgesPrefetch+" > 200"+wantCacheHit)
	}
	// The browser's HTTP cache must not keep a prefetched page beyond a login.
	s.expect("a.test", "GET /page"+edgesPrefetch+" > 200 | Cache-Control: max-age=600, no-cache",
		"GET /page > 200 | Cache-Control: max-age=600")
	refused := []string{
		"GET /logout", "GET /stale", "GET /revalidating", "GET /moved", "GET /gone", "GET /text", "GET /private", "GET /file",
		"GET /saved", "GET /large", "GET /languages | X-Language: en", "GET /page | Cookie: member=1", "GET /away", "GET /fixed",
		"GET /off", "GET /password", "GET /password" + aliceAuthHeader, "GET /signed", "GET /login", "POST /page", "HEAD /page",
		"GET /page | Content-Length: 1", "GET /page | Connection: Upgrade | Upgrade: websocket", "GET /new | Range: bytes=5-9",
	}
	for _, request := range refused {
		s.expectWithoutOrigin("a.test", request+edgesPrefetch+wantRefusal)
	}
	s.expectWithoutOrigin("plain.test", "GET /page"+edgesPrefetch+wantRefusal)
	s.expectWithoutOrigin("a.test", "GET /office"+edgesPrefetch+" > 403")

	bypass := measure.Measure{Kind: measure.Bypass, Host: "a.test", Expires: time.Now().Add(time.Hour)}
	if err := s.measures.Put(bypass, false); err != nil {
		t.Fatal(err)
	}
	s.expectWithoutOrigin("a.test", "GET /page"+edgesPrefetch+wantRefusal)

	// The site's own prefetches are ordinary requests.
	for i, tags := range []string{"null", `"own"`, `null, "edge-cache"`, `"edge-cache", "own"`} {
		s.expect("plain.test", "GET /own"+strconv.Itoa(i)+" | Sec-Speculation-Tags: "+tags+" > 200"+wantCacheStored)
	}
}

func TestPrefetchesHaveTheirOwnRateLimit(t *testing.T) {
	s := startPageSite(t, `
  - {names: [a.test], origin: pages, cache: {prefetch: hover}, access: {rates: [{requests: 2, per: 1h}]}}`)
	s.expect("a.test", "GET /a > 200", rulesRequest+" > 200", "GET /a"+edgesPrefetch+" > 200", "GET /b"+edgesPrefetch+wantRefusal,
		"GET /a"+edgesPrefetch+" > 429 | Vary: ?", "GET /a > 200", "GET /a > 429 | !Vary")
}

func TestPrefetchesAreCountedApart(t *testing.T) {
	s := startPageSite(t, `
  - {names: [a.test], origin: pages, cache: {prefetch: press}}`)
	s.expect("a.test", "GET /a > 200", rulesRequest+" > 200", "GET /a"+edgesPrefetch+" > 200", "GET /b"+edgesPrefetch+wantRefusal,
		"GET /c"+edgesPrefetch+wantRefusal)
	stats := s.server.Stats().Gate
	wiretest.Eventually(t, "all connections have ended", func() bool { return stats.ConnectionsOpen[0].Load() == 0 })
	var all view.HostCounters
	counters := s.viewCounters(func(name string, host view.HostCounters) {
		if name == "a.test" {
			all = host
		}
	})
	if want := (view.Prefetches{Served: 1, Refused: 2}); counters.Prefetches != want {
		t.Errorf("%+v, want %+v", counters.Prefetches, want)
	}
	if all.Requests != 1 || all.Hits != 0 || all.ClientErrors != 0 || all.Bytes-counters.PrefetchBytes != 3000 {
		t.Errorf("the host has %+v, with %d bytes for prefetching; want only the miss", all, counters.PrefetchBytes)
	}
}

func TestChangesMakeChromiumForgetItsPrefetches(t *testing.T) {
	s := startPageSite(t, `
  - names: [a.test]
    origin: pages
    routes:
      - {path: /blog/*, cache: {prefetch: press}}
      - {path: /greeting, response: {add: {Set-Cookie: seen=1}}}
      - {path: /closed, methods: [GET]}
      - {path: /members, access: {ask: {origin: login, path: /check}}}
    rules: [{when: {path: [/language]}, respond: {text: ok}, response: {add: {Set-Cookie: language=de}}}]
  - {names: [plain.test], origin: pages}`)
	const chromium = ` | Sec-CH-UA: "Chromium"`
	s.expect("a.test",
		"POST /login"+chromium+" > 200"+wantClearing,
		"DELETE /cart"+chromium+" | Test-Status: 500 > 500"+wantClearing,
		"POST /closed"+chromium+" > 405"+wantClearing,
		"POST /login | User-Agent: Mozilla/5.0 Chrome/156.0.0.0 Safari/537.36 > 200"+wantClearing,
		"GET /login"+chromium+" | Send-Set-Cookie: member=1 > 200"+wantClearing,
		"GET /greeting"+chromium+" > 200"+wantCacheStored+wantClearing,
		"GET /greeting"+chromium+" > 200"+wantCacheHit+wantClearing,
		"GET /language"+chromium+" > 200"+wantClearing,
		"GET /members"+chromium+" | Cookie: user=a | X-Renew: user=a > 200"+wantClearing,
		"GET /members"+chromium+" | X-Renew: state=1 > 302"+wantClearing,
		"POST /logout"+chromium+` | Send-Clear-Site-Data: "cookies" > 200 | Clear-Site-Data: "cookies", "prefetchCache"`,
		"GET /page"+chromium+" > 200 | !Clear-Site-Data",
		"POST /login | User-Agent: Mozilla/5.0 Firefox/140.0 > 200 | !Clear-Site-Data")
	s.expect("plain.test", "POST /login"+chromium+" > 200 | !Clear-Site-Data")
}

func TestServiceWorkerEndsTheOffer(t *testing.T) {
	s := startPageSite(t, `
  - {names: [a.test, www.a.test], origin: pages, cache: {prefetch: press}}
  - {names: [b.test], origin: pages, cache: {prefetch: press}}
  - {names: [part.test], routes: [{path: /docs/*, origin: pages, cache: {prefetch: press}}]}`)
	s.explainer().Explain(view.ExplainQuery{URL: "http://a.test/sw.js", Headers: []string{"Service-Worker: script"}})
	s.expect("a.test", "GET /"+chromiumClick+" > 200"+wantRules)
	s.expect("www.a.test", "GET /sw.js | Service-Worker: script > 200")
	s.expect("a.test", "GET /"+chromiumClick+" > 200"+wantNoRules)
	if rules := s.rules("a.test", ""); rules != "{}" {
		t.Errorf("a page from the browser's cache still gets %s", rules)
	}
	s.expect("b.test", "GET /"+chromiumClick+" > 200"+wantRules)

	// A browser keeps a worker whose script is gone.
	s.expect("part.test", "GET /docs/"+chromiumClick+" > 200"+wantRules, "GET /sw.js | Service-Worker: script > 404",
		"GET /docs/"+chromiumClick+" > 200"+wantNoRules)
}

func TestExplainSaysWhyAPageHasNoRules(t *testing.T) {
	s := startPageSite(t, `
  - {names: [a.test], origin: pages, cache: {prefetch: press}, routes: [{path: /off, cache: {prefetch: off}}]}
  - {names: [worker.test], origin: pages, cache: {prefetch: press}}`)
	s.expect("a.test", "GET / > 200", "GET /text | Send-Content-Type: text/plain > 200",
		`GET /own | Send-Speculation-Rules: "/own.json" > 200`)
	s.expect("worker.test", "GET /sw.js | Service-Worker: script > 200")
	for _, tt := range []struct{ url, header, want string }{
		{"a.test/", "Accept: */*", "prefetches this page's links on press"},
		{"a.test/", "Via: 1.1 proxy", "no rules: the request came through a proxy"},
		{"a.test/off", "Accept: */*", "no rules: cache.prefetch is off"},
		{"a.test/new", "Accept: */*", "no rules: only a cached page"},
		{"a.test/text", "Accept: */*", "no rules: the response is not HTML"},
		{"a.test/own", "Accept: */*", "no rules: the page has its own"},
		{"worker.test/", "Accept: */*", "no rules: a client has requested a service worker"},
	} {
		got := s.explainer().Explain(view.ExplainQuery{URL: tt.url, Headers: []string{tt.header}})
		if !strings.Contains(got.Prefetch, tt.want) {
			t.Errorf("%s with %s: %q, want %q", tt.url, tt.header, got.Prefetch, tt.want)
		}
	}
	got := s.explainer().Explain(view.ExplainQuery{URL: "a.test/new", Headers: []string{`Sec-Speculation-Tags: "edge-cache"`}})
	if got.Action != "responds with 412 itself" {
		t.Errorf("a prefetch of a miss: %q", got.Action)
	}
}
