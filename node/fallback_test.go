package node

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// startStatusOrigin starts an origin that always responds with status, or aborts the connection if
// status is 0. It counts the requests.
func startStatusOrigin(t *testing.T, status int) (url string, requests *atomic.Int64) {
	requests = new(atomic.Int64)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1); status == 0 {
			panic(http.ErrAbortHandler)
		}
		http.Error(w, "no", status)
	}))
	t.Cleanup(s.Close)
	return s.URL, requests
}

func TestFallbackOrigins(t *testing.T) {
	empty, emptyRequests := startStatusOrigin(t, 404)
	broken, brokenRequests := startStatusOrigin(t, 500)
	s := startRuleSite(t, `
origins: {web: {url: WEB}, a: {directory: DIR/a}, b: {directory: DIR/b}, empty: {url: `+empty+`}, broken: {url: `+broken+`}}
hosts:
  - names: [files.test]
    origin: a
    fallback: {statuses: [404], origins: [b, web]}
    routes:
      - {path: /same/*, rewrite: {strip_prefix: /same}}
      - {path: /own/*, rewrite: {strip_prefix: /own}, fallback: {rewrite: {}}}
      - {path: /php/*, fallback: {rewrite: {to: "/index.php?q={1}"}}}
  - {names: [chain.test], origin: empty, fallback: {statuses: [404, 500], origins: [broken, a, web]}}
  - {names: [bypass.test], origin: empty, cache: {bypass: true}, fallback: {statuses: [404], origins: [web]}}
  - {names: [default.test], origin: broken, fallback: {origin: web}}`, "a/1", "b/1", "b/2")
	s.expect("files.test",
		"GET /1 > 200 | saw a/1", "GET /2 | Range: bytes=0-0 > 206 | Content-Length: 1", "GET /2 > 200 | saw b/2",
		"GET /3?x > 200 | saw GET /3?x"+wantCacheStored, "HEAD /3?x > 200"+wantCacheHit, "GET /4 | Say: :status: 404 > 404 | X-Origin: web",
		"POST /1 | Content-Length: 5 > 200 | saw POST /1 | saw content-length: 5", "DELETE /3?x > 200", "GET /3?x > 200"+wantCacheStored,
		"GET /1 | Connection: Upgrade | Upgrade: websocket > 200 | saw upgrade: websocket",
		"GET /same/3 > 200 | saw GET /3", "GET /own/1 > 200 | saw a/1", "GET /own/3 > 200 | saw GET /own/3", "PUT /own/3 > 200 | saw PUT /own/3",
		"GET /php/a&admin=1 > 200 | saw GET /index.php?q=a%26admin=1")
	s.expect("chain.test", "POST /3 > 500")
	if e, b := emptyRequests.Load(), brokenRequests.Load(); e != 0 || b != 1 {
		t.Errorf("a POST went %d times to the files and %d times to the application", e, b)
	}
	const viaFallback = "GET /3 > 200 | Cache-Status: *detail=fallback | Proxy-Status: *received-status=500; next-hop=web"
	s.expect("chain.test", viaFallback, viaFallback)
	if e, b := emptyRequests.Load(), brokenRequests.Load(); e != 2 || b != 3 {
		t.Errorf("after two GETs the origins were asked %d and %d times", e, b)
	}
	s.expect("bypass.test", "GET /a | Cookie: a=1 > 200 | saw cookie: a=1", "HEAD /a > 200")
	s.expect("default.test", "GET /a > 500")
}

func TestErrorPages(t *testing.T) {
	dead, _ := startStatusOrigin(t, 0)
	s := startRuleSite(t, `
origins: {web: {url: WEB}, api: {url: API}, dead: {url: `+dead+`, breaker: {off: true}}}
hosts:
  - names: [pages.test]
    origin: web
    cache: {stale_if_error: 1h}
    fallback: {pages: {404: DIR/404.html, 4xx: DIR/4xx.html, 5xx: DIR/5xx.html}}
    routes: [{path: /dead, origin: dead}, {path: /closed, access: {allow: []}}, {path: /api, fallback: {pages: {404: ""}}}]
    rules: [{when: {path: [.git]}, respond: {status: 404}}]
  - {names: [app.test], origin: web, fallback: {statuses: [404], page: DIR/404.html, status: 200}, routes: [{path: /dead, origin: dead}]}
  - {names: [outage.test], origin: web, fallback: {page: DIR/5xx.html}, routes: [{path: /a, fallback: {statuses: [404], origins: [api]}}]}`,
		"404.html", "4xx.html", "5xx.html")
	s.expect("pages.test",
		`GET /a | Say: :status: 404; ETag: "1" > 404 | saw 404.html | Content-Type: text/html* | !ETag`, "GET /a > 404 | saw 404.html"+wantCacheHit,
		"POST /b | Say: :status: 429; Retry-After: 7; Content-Encoding: gzip > 429 | saw 4xx.html | Retry-After: 7 | !Content-Encoding",
		"GET /c | Say: :status: 500; Cache-Control: no-store > 500 | saw 5xx.html", "GET /dead > 502 | saw 5xx.html",
		"GET /closed > 403 | saw 4xx.html", "GET /.git/config > 404 | saw 404.html", "GET /api | Say: :status: 404 > 404 | saw GET /api",
		"GET /d | Say: Cache-Control: max-age=1; Age: 5 > 200", "GET /d | Say: :status: 500 > 200 | saw GET /d")
	s.expect("app.test", "GET /a | Say: :status: 404 > 200 | saw 404.html", "GET /a > 200"+wantCacheHit,
		"POST /a | Say: :status: 404 > 404", "GET /dead > 502 | unseen 404.html")
	s.expect("outage.test", "GET /a | Say: :status: 404 > 404 | saw GET /a", "GET /b | Say: :status: 503 > 503 | saw GET /b")
}

func TestTry(t *testing.T) {
	s := startRuleSite(t, `
origins:
  files: {directory: DIR/d, try: ["{path}", "{path}.html", /index.html]}
  web: {url: WEB, try: ["/v2{path}", "{path}/index.html"]}
hosts: [{names: [files.test], origin: files}, {names: [web.test], origin: web}]`,
		"d/index.html", "d/a.js", "d/docs.html", "d/docs/a.html", "d/blog/index.html", "d/.env", "outside.html")
	s.expect("files.test", "GET / > 200 | saw d/index.html", "GET /a.js?v=1 > 200 | saw d/a.js", "GET /docs > 200 | saw d/docs.html",
		"GET /docs/ > 200 | saw d/docs.html", "GET /docs/a?b > 200 | saw d/docs/a.html", "GET /blog > 301 | Location: /blog/",
		"GET /users/7 > 200 | saw d/index.html | Content-Type: text/html*", "GET /.env > 200 | saw d/index.html",
		"GET /../outside > 200 | saw d/index.html", "POST /users/7 > 405")
	s.writeFiles("d/users/7")
	s.expect("files.test", "GET /users/7 > 200 | saw d/users/7")
	s.expect("web.test", "GET /a?b > 200 | saw GET /v2/a?b", "GET /?b | Say: :status: 403 > 403 | saw GET /index.html?b",
		"GET /b | Say: :status: 500 > 500 | saw GET /v2/b", "POST /a | Say: :status: 404 > 404 | saw POST /a")
}

func TestBucketReceivesOnlyObjectReads(t *testing.T) {
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/xml")
		if r.URL.Path != "/bucket" {
			http.Error(w, "<Error><Code>AccessDenied</Code>\nAKIA</Error>", http.StatusForbidden)
		}
	}))
	t.Cleanup(store.Close)
	s := startRuleSite(t, `
origins:
  bucket: {url: WEB/bucket, s3: &s3 {region: eu-west-1, key: AKIA, secret_file: DIR/secret}}
  site: {url: WEB/bucket, s3: *s3, try: ["{path}", "{path}/index.html"]}
  store: {url: `+store.URL+`, s3: *s3}
hosts: [{names: [a.test], origin: bucket, cache: {bypass: true}}, {names: [site.test], origin: site}, {names: [store.test], origin: store}]`, "secret")
	s.expect("a.test", "GET /a+b%20(1)?acl | Cookie: a=1 | X-Amz-Copy-Source: /b | Range: bytes=0-"+bobAuthHeader+
		" > 200 | saw GET /bucket/a%2Bb%20%281%29 | saw range: bytes=0- | unseen cookie | unseen x-amz-copy | unseen authorization: Basic",
		"GET /%3Facl > 200 | saw GET /bucket/%3Facl", "HEAD /a > 200")
	for _, target := range []string{"/", "/?list-type=2", "//", "/%2F", "/.", "/a/..", "/%2e%2e/other/a", "/..%5Cother", "/dir/", "/%20"} {
		s.expect("a.test", "GET "+target+" > 404 | !X-Origin")
	}
	for _, method := range []string{"PUT", "POST", "DELETE", "OPTIONS"} {
		s.expect("a.test", method+" /a > 405 | !X-Origin")
	}
	s.expect("site.test", "GET / > 200 | saw GET /bucket/index.html", "GET / > 200"+wantCacheHit,
		"GET / | Origin: https://app.test > 200 | saw origin: https://app.test", "GET / | Origin: https://app.test > 200"+wantCacheHit)
	s.expect("store.test", "GET /bucket > 404", "GET /bucket/a > 403 | saw 403 Forbidden: AccessDenied | unseen AKIA")
}

func TestPurgeCoversAllRuleVariants(t *testing.T) {
	s := startRuleSite(t, `
origins: {web: {url: WEB}, api: {url: API}, auth: {url: `+startLoginService(t)+`}}
hosts:
  - names: [a.test]
    origin: web
    purge_from: [127.0.0.1]
    cache: {groups: [xkey]}
    rules:
      - {when: {cookies: [beta]}, origin: api}
      - {when: {headers: [X-Phone]}, rewrite: {add_prefix: /m}}
      - {when: {countries: [DE]}, request: {set: {X-Country: "{country}"}}}
      - {when: {cookies: [user]}, access: {ask: {origin: auth, copy: [Remote-User]}}, cache: {key: {headers: [Remote-User]}}}`)
	each := func(want string) {
		t.Helper()
		for _, fields := range []string{"A: b", "Cookie: beta=1", "X-Phone: 1", "Cookie: beta=1 | X-Phone: 1", "X-Forwarded-For: 193.99.144.80", "Cookie: user=a", "Cookie: user=b"} {
			s.expect("a.test", "GET /a | Say: xkey: g; Cache-Control: s-maxage=60 | "+fields+" > 200"+want)
		}
	}
	each(wantCacheStored)
	for _, purge := range []string{"PURGE /a", "PURGE /a | Cookie: beta=1", "PURGE / | xkey: g", "POST /a | X-Phone: 1"} {
		each(wantCacheHit)
		s.expect("a.test", purge+" > 200")
		each(wantCacheStored)
	}
}

// status200Writer sends every status as 200, as rclone's S3 server does with ranges.
type status200Writer struct{ http.ResponseWriter }

func (status200Writer) WriteHeader(int) {}

func TestRangeWithStatus200IsNotStoredAsFullBody(t *testing.T) {
	o := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		w.Header().Set("ETag", `"1"`)
		http.ServeContent(status200Writer{w}, r, "", time.Time{}, strings.NewReader(strings.Repeat("a", 1100000)))
	}))
	t.Cleanup(o.Close)
	startRuleSite(t, "origins: {o: {url: "+o.URL+"}}\nhosts: [{names: [a.test], origin: o}]").expect("a.test",
		"GET /a | Range: bytes=1099990- > 206 | Content-Length: 10", "GET /a > 200 | Content-Length: 1100000")
}
