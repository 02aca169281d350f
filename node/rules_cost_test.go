package node

import (
	"net/netip"
	"testing"

	wire "edgecdn/internal/h1"
	"edgecdn/request/message"
	"edgecdn/server/gate"
	"edgecdn/server/wiretest"
)

// hitCostConfig has a host without rules, one with the ten rules of a WordPress site, and one for each
// other feature that adds work to a hit.
const hitCostConfig = `
origins: {web: {url: WEB}}
hosts:
  - {names: [none], origin: web}
  - names: [ten]
    origin: web
    rules:
      - {when: {path: [".*", "*.ini", "*.log", "*.conf", "/**/uploads/**.php", "/**/files/**.php"], not: {path: [/.well-known/*]}}, respond: {status: 403}}
      - {when: {path: [wp-admin, wp-json, xmlrpc.php, "wp-*.php", feed, index.php, "sitemap*.xml", cart, checkout, my-account]}, cache: {bypass: true}}
      - {when: {query: ["*"]}, cache: {bypass: true}}
      - {when: {cookies: ["comment_author*", "wordpress_logged_in*", wordpress_no_cache, "wp-postpass*", "*_items_in_cart"]}, cache: {bypass: true}}
      - {when: {path: ["*.css", "*.js", "*.jpg", "*.png", "*.svg"]}, response: {set: {Cache-Control: max-age=31536000}}}
      - {when: {headers: ["User-Agent=*Bytespider*"]}, respond: {status: 403}}
      - {when: {methods: [POST]}, body_bytes: 1MiB}
      - {when: {scheme: https}, cache: {bypass: true}}
      - {when: {path: ["/static/version*/**"]}, rewrite: {to: "/static/{2}"}}
      - {when: {clients: [10.0.0.0/8]}, cache: {bypass: true}}
  - names: [fields]
    origin: web
    cache: {freshness: [{cache_control: max-age=5}]}
    response: {set: {X-Cache: "{cache}", X-Accept: "{header.Accept}"}, default: {X-Frame-Options: DENY}, remove: ["x-amz-*"]}
  - names: [values]
    origin: web
    request: {set: {X-Theme: "{cookie.theme}"}}
    response: {set: {X-Values: "{cookie.theme} {query.a}"}}
    redirects: [{path: /old, to: "/new?a={query.a}"}]
  - {names: [prefetch], origin: web, cache: {prefetch: press}}
  - {names: [password], origin: web, access: {users: {alice: "` + aliceHash + `"}}, routes: [{path: /open/*, access: {public: true}}]}
  - {names: [signed], origin: web, access: {signed: {secrets: [secret], hash: md5, text: "{expires}{path} {secret}"}}}`

// forEachHitCase calls do for each test case, with a function that serves one hit from the parsed
// request to the encoded response header, as the HTTP/1.1 engine does.
func forEachHitCase(t testing.TB, do func(name string, hit func())) {
	s := startRuleSite(t, hitCostConfig)
	hooks := gate.Hooks{Match: s.routes.match, Access: s.access.Check, Measures: s.measures.Apply, Credentials: s.access, Secrets: s.routes.secrets, Lookup: s.cache.Lookup, Handler: s.cache}
	hooks.PrefetchAccess = s.access.CheckPrefetch
	hooks.HasServiceWorker = func(host string) bool { return !s.serviceWorkers.Until(host).IsZero() }
	listener := &gate.Listener{Gate: wiretest.Gate(t, hooks, gate.Limits{}, t.Output()), Scheme: "http"}
	client := netip.MustParseAddrPort("192.0.2.7:1")
	const page, image, cookies = "/2024/05/a-title/", "/wp-content/uploads/2024/05/picture.jpg", "_ga=GA1.2.3; _gid=GA1.2.4; consent=yes; theme=dark"
	for _, c := range []struct{ name, host, target, field, value string }{
		{"page", "none", page, "cookie", cookies}, {"page", "ten", page, "cookie", cookies},
		{"image", "none", image, "cookie", cookies}, {"image", "ten", image, "cookie", cookies},
		{"page", "fields", page, "cookie", cookies}, {"page", "password", page, "authorization", "Basic YWxpY2U6c2VjcmV0"},
		{"public", "password", "/open/a", "authorization", "Basic YWxpY2U6c2VjcmV0"},
		{"page", "values", page + "?a=1", "cookie", "theme=dark"},
		{"click", "prefetch", page, "sec-fetch-site", "same-origin"},
		{"prefetch", "prefetch", page, "sec-speculation-tags", message.PrefetchTag},
		{"referer", "none", page, "referer", "https://signed/a?sig=1&b"},
		{"page", "signed", "/a.zip?expires=4102444800&sig=EKqTlqQ_tMyuDETOXdRBIA", "cookie", cookies},
	} {
		s.expect(c.host, "GET "+c.target+" | Say: Cache-Control: s-maxage=9999; Content-Type: text/html | "+c.field+": "+c.value+" > 200")
		request := []message.Field{
			{Name: "user-agent", Value: "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0"},
			{Name: "accept", Value: "*/*"}, {Name: "accept-language", Value: "en"}, {Name: c.field, Value: c.value},
		}
		if c.host == "prefetch" {
			request = append(request, message.Field{Name: "sec-fetch-dest", Value: "document"}, message.Field{Name: "sec-ch-ua", Value: "?"})
		}
		var out []byte
		var fields []message.Field
		do(c.name+"/"+c.host, func() {
			x := listener.Begin(message.HTTP1)
			r := &x.Request
			r.Method, r.Authority, r.Target, r.Client, r.Fields = "GET", c.host, c.target, client, append(r.Fields, request...)
			if x.Decide() != gate.SendHit {
				t.Fatalf("%s: no hit: %d", c.host, x.Status)
			}
			if out = append(out[:0], x.Hit.Block(message.HTTP1)...); len(out) > 0 {
				fields = x.Hit.AppendPerRequestFields(fields[:0])
			} else {
				fields = x.Hit.AppendFields(fields[:0])
			}
			for _, f := range fields {
				out = wire.AppendField(out, f.Name, f.Value)
			}
			out = append(append(out, x.LoggedTarget()...), x.LoggedReferer()...)
			x.Hit.Release()
			x.End()
		})
	}
}

func TestHitsUnderRulesAllocateNothing(t *testing.T) {
	forEachHitCase(t, func(name string, hit func()) {
		// One run without allocations is enough: the node allocates in the background, and -race
		// empties pools at random.
		for range 1000 {
			if testing.AllocsPerRun(1, hit) == 0 {
				return
			}
		}
		t.Errorf("%s allocates", name)
	})
}

func BenchmarkHitUnderRules(b *testing.B) {
	forEachHitCase(b, func(name string, hit func()) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				hit()
			}
		})
	})
}
