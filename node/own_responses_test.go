package node

import (
	"testing"
	"time"

	"edgecdn/request/measure"
)

func TestOwnResponsesGetCORSAndSecurityHeaders(t *testing.T) {
	dead, _ := startStatusOrigin(t, 0)
	s := startRuleSite(t, `
origins: {dead: {url: `+dead+`, breaker: {off: true}}}
hosts:
  - names: [a.test]
    origin: dead
    methods: [GET, POST]
    body_bytes: 10
    response: {set: {Content-Security-Policy: sandbox, Cache-Control: max-age=9, Content-Type: image/png, Set-Cookie: member=1}}
    redirects: [{path: /old, to: /new}]
    routes:
      - {path: /rate, access: {rates: [{requests: 1, per: 1h}]}}
      - {path: /closed, access: {allow: []}}
      - {path: /staff, access: {users: {alice: "`+aliceHash+`"}}}
    rules: [{when: {headers: ["Origin=https://app.test"]}, response: {set: {Access-Control-Allow-Origin: "{header.Origin}"}, add: {Vary: Origin}}}]`)
	const from = " | Origin: https://app.test > "
	const want = " | Access-Control-Allow-Origin: https://app.test | Vary: Origin | Content-Security-Policy: sandbox | Content-Type: text/plain* | !Set-Cookie"
	s.expect("a.test", "GET /old"+from+"308 | !Cache-Control"+want, "GET /old | Origin: https://other.test > 308 | !Access-Control-Allow-Origin")
	for _, c := range [][2]string{
		{"GET /rate", "502"}, {"GET /rate", "429"}, {"POST /a", "502"}, {"GET /closed", "403"}, {"GET /staff", "401"},
		{"GET /staff" + bobAuthHeader, "401"}, {"PUT /a", "405"}, {"POST /a | Content-Length: 11", "413"},
	} {
		s.expect("a.test", c[0]+from+c[1]+" | Cache-Control: no-store"+want)
	}
}

func TestLoginRefusalsGetCORSHeadersAndAffinity(t *testing.T) {
	startRuleSite(t, `
origins: {web: {url: WEB}, auth: {url: `+startLoginService(t)+`, affinity: {cookie: pin}}}
hosts:
  - names: [a.test]
    origin: web
    access: {ask: {origin: auth}}
    response: {set: {Access-Control-Allow-Origin: "https://app.test", Content-Security-Policy: sandbox, Cache-Control: max-age=9, X-Member: a}}`).expect("a.test",
		"GET /a | X-Renew: state=1 > 302 | Access-Control-Allow-Origin: https://app.test | Cache-Control: no-store | !Content-Security-Policy | !X-Member | Set-Cookie: pin=*state=1",
		"GET /a | Cookie: user=crash > 502 | Access-Control-Allow-Origin: https://app.test | Content-Security-Policy: sandbox | !X-Member")
}

func TestSlashRedirectKeepsTheClientsPath(t *testing.T) {
	s := startRuleSite(t, `
origins: {web: {url: WEB}, files: {directory: DIR/d}, below: {directory: DIR, try: ["/d{path}"]}}
hosts:
  - names: [a.test]
    origin: files
    routes:
      - {path: /docs/*, rewrite: {strip_prefix: /docs}}
      - {path: /pass/*, rewrite: {strip_prefix: /pass, add_prefix: /guide}, cache: {bypass: true}}
      - {path: /to/*, rewrite: {to: "/{1}"}}
      - {path: /exact, rewrite: {strip_prefix: /exact}}
      - {path: /spa/*, rewrite: {to: /}}
      - {path: /app/*, origin: web, rewrite: {strip_prefix: /app}}
  - {names: [try.test], origin: below}`, "d/index.html", "d/guide/index.html", "d/guide/one/index.html")
	s.expect("a.test", "GET /docs/guide?a=1 > 301 | Location: /docs/guide/?a=1", "GET /docs/guide/ > 200 | saw d/guide/index.html",
		"GET /docs?a=1 > 301 | Location: /docs/?a=1 | !ETag", "GET /docs | Range: bytes=0-1 > 301", "GET /docs/ > 200 | saw d/index.html",
		"HEAD /pass > 301 | Location: /pass/", "GET /pass/one > 301 | Location: /pass/one/", "GET /to/guide > 301 | Location: /to/guide/",
		"GET /exact > 200", "GET /spa/a > 200", "GET /app > 200 | saw GET /")
	s.expect("try.test", "GET /guide > 301 | Location: /guide/")
}

func TestFallbackStatusWithOrigins(t *testing.T) {
	b := startFakeBucket(t, "a", "404.html")
	dead, _ := startStatusOrigin(t, 0)
	s := startRuleSite(t, `
origins:
  bucket: {`+b.originYAML+`}
  errors: {`+b.originYAML+`, try: [/404.html]}
  files: {directory: DIR/d}
  web: {url: WEB}
  dead: {url: `+dead+`, breaker: {off: true}}
hosts:
  - names: [a.test]
    origin: bucket
    fallback: {statuses: [403, 404], origins: [files, errors], status: 404}
    routes:
      - {path: /pass, cache: {bypass: true}}
      - {path: /down, origin: dead, fallback: {origins: [errors], status: 404}}
      - {path: /app, fallback: {origins: [web]}}
      - {path: /gone, fallback: {origins: [web], status: 410}}
  - names: [down.test]
    origin: dead
    fallback: {origin: web, status: 503}
    routes: [{path: /text, replace: {texts: {a: b}}}, {path: /page, fallback: {page: DIR/d/old}}]
  - names: [page.test]
    origin: dead
    fallback: {origin: web, page: DIR/d/old, status: 503}
    routes:
      - {path: /busy, fallback: {origin: web, status: 429}}
      - {path: /down, fallback: &missing {statuses: [404], origin: errors, status: 404}}
      - {path: /missing, origin: bucket, fallback: *missing}`, "secret", "d/old")
	for _, request := range []string{"GET /b", "GET /b", "GET /c | Range: bytes=1-2", "GET /pass | Range: bytes=1-2", `GET /pass | If-None-Match: "1"`} {
		s.expect("a.test", request+" > 404 | saw 404.html | !ETag")
	}
	s.expect("a.test", "GET /a > 200", "GET /old > 200", "HEAD /d > 404", "GET /down > 502", "GET /app > 200",
		"GET /gone > 410", "GET /gone > 410"+wantCacheHit, "POST /gone > 405")
	s.expect("down.test", "GET /a > 503 | saw GET /a | Cache-Control: no-store", "GET /text > 503 | X-Origin: web", "GET /page > 200")
	s.expect("page.test", "GET /a > 200", "GET /busy > 200", "GET /down > 502 | saw d/old", "GET /missing > 404 | saw 404.html")
}

func TestRulesCannotMakeAnOutagePageStorable(t *testing.T) {
	dead, _ := startStatusOrigin(t, 0)
	s := startRuleSite(t, `
origins: {dead: {url: `+dead+`}}
hosts:
  - names: [a.test]
    origin: dead
    fallback: {page: DIR/sorry.html}
    response: {set: {Cache-Control: "public, max-age=60", CDN-Cache-Control: max-age=60, Surrogate-Control: max-age=60, X-Site: a}}`, "sorry.html")
	s.expect("a.test", "GET / > 502 | Cache-Control: no-store | !CDN-Cache-Control | !Surrogate-Control | X-Site: a")
}

// With key.only the origin sees no cookies, so the rule is safe until a measure bypasses the cache.
func TestRulesCannotShareResponsesOfATemporaryBypass(t *testing.T) {
	s := startRuleSite(t, `
origins: {web: {url: WEB}}
hosts: [{names: [a.test], origin: web, cache: {key: {only: true}}, response: {set: {Cache-Control: max-age=60, CDN-Cache-Control: max-age=60}}}]`)
	s.expect("a.test", "GET / | Cookie: session=a > 200 | unseen cookie | Cache-Control: max-age=60 | CDN-Cache-Control: max-age=60")
	if err := s.measures.Put(measure.Measure{Kind: measure.Bypass, Host: "a.test", Expires: time.Now().Add(time.Hour)}, false); err != nil {
		t.Fatal(err)
	}
	s.expect("a.test", "GET / | Cookie: session=a > 200 | saw cookie: session=a | Cache-Control: max-age=60, private | !CDN-Cache-Control")
}

func TestErrorPageKeepsItsType(t *testing.T) {
	s := startRuleSite(t, `
origins: {files: {directory: DIR/d}, down: {url: "http://127.0.0.1:1"}}
hosts:
  - names: [a.test]
    origin: files
    cache: {freshness: [{status: [404], lifetime: 1m}]}
    fallback: {pages: {404: DIR/error.html, 5xx: DIR/error.html}}
    response: {set: {Content-Type: application/pdf}}
    routes: [{path: /down, origin: down}, {path: /passed, cache: {bypass: true}}]`, "d/a", "error.html")
	const html = " | Content-Type: text/html; charset=utf-8"
	s.expect("a.test", "GET /a > 200 | Content-Type: application/pdf",
		"GET /b > 404"+html, "GET /b > 404"+html, "GET /passed > 404"+html, "GET /down > 502"+html)
}

func TestPermanentRedirectForOneVisitorIsNotStored(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: WEB}}
hosts:
  - names: [a.test]
    origin: web
    redirects:
      - {path: /language, when: {headers: [Accept-Language=de*]}, to: /de/, status: 301}
      - {path: /guest, when: {not: {cookies: [session]}}, to: /login, status: 308}
      - {path: /office, when: {clients: [127.0.0.1]}, to: /intranet, status: 301}
      - {path: /cookie, to: "/home?lang={cookie.lang}", status: 301}
      - {path: /query, to: "/new?id={query.id}", status: 301}
      - {when: {path: [/start], cookies: [lang=de]}, to: /de/}
      - {path: /start, to: /en/}
      - {path: /proxy, when: {headers: [X-Old]}, to: /new, status: 301}`)
	const noStore = " | Cache-Control: no-store"
	s.expect("a.test",
		"GET /language | Accept-Language: de > 301"+noStore, "GET /guest > 308"+noStore, "GET /office > 301"+noStore,
		"GET /cookie | Cookie: lang=de > 301"+noStore,
		"GET /start > 308"+noStore, "GET /start | Cookie: lang=de > 307 | !Cache-Control",
		"GET /query?id=1 > 301 | !Cache-Control", "GET /proxy | X-Old: 1 > 301 | !Cache-Control")
}

func TestErrorPageWithItsOwnStatusKeepsItsType(t *testing.T) {
	s := startRuleSite(t, `
origins: {files: {directory: DIR/d}}
hosts:
  - names: [a.test]
    origin: files
    cache: {freshness: [{status: [404], lifetime: 1m}]}
    fallback: {page: DIR/error.html, statuses: [404], status: 200}
    response: {set: {Content-Type: application/pdf}}
    routes:
      - {path: /passed, cache: {bypass: true}}
      - {path: /gone, fallback: {page: DIR/error.html, statuses: [404], status: 410}}`, "d/a.html", "error.html")
	const page = " | Content-Type: text/html; charset=utf-8 | Edge-Error-Page: 404"
	s.expect("a.test", "GET /a.html > 200 | Content-Type: application/pdf | !Edge-Error-Page",
		"GET /b > 200"+page, "GET /b > 200"+page+wantCacheHit, "GET /passed > 200"+page, "GET /gone > 410"+page)
}
