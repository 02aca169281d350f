package node

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"edgecdn/admin"
	"edgecdn/config"
)

const methodPurge = "PURGE"

// A PURGE request never reaches the origin, whether it is accepted or refused.
func TestPurgeOnPublicListeners(t *testing.T) {
	var forwarded atomic.Int64
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == methodPurge {
			forwarded.Add(1)
		}
		w.Header().Set("Cache-Control", "max-age=1000")
		_, _ = io.WriteString(w, "page")
	}))
	t.Cleanup(origin.Close)
	allowed, hash := admin.NewToken()
	other, otherHash := admin.NewToken()
	reader, readerHash := admin.NewToken()
	r := &reloadableNode{t: t, file: filepath.Join(t.TempDir(), "edge.yaml")}
	r.write(fmt.Sprintf(`
data: %s
server: {http: ["127.0.0.1:0"], access_log: {format: off}}
admin:
  listen: "off"
  tokens:
    - {name: cms, sha256: %s, scopes: [purge], hosts: [www.example.com]}
    - {name: other, sha256: %s, scopes: [purge], hosts: ["*.example.com"]}
    - {name: reader, sha256: %s, scopes: [read]}
origins: {web: {url: "%s"}}
hosts:
  - {names: [www.example.com, example.com], origin: web, methods: [GET], purge: true, routes: [{path: /fixed/*, purge: false}]}
  - {names: [open.example.com], origin: web}
`, t.TempDir(), hash, otherHash, readerHash, origin.URL))
	cfg, err := config.Load(r.file)
	if err != nil {
		t.Fatal(err)
	}
	r.node = startServing(t, cfg, r.file)
	listeners, _ := r.server.Addresses()
	send := func(method, host, path, token string) *http.Response {
		t.Helper()
		req, err := http.NewRequest(method, "http://"+listeners[0]+path, http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		req.Host = host
		if token != "" {
			req.Header.Set("Authorization", "Bearer "+token)
		}
		resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { resp.Body.Close() })
		return resp
	}
	for _, tt := range []struct {
		host, path, token string
		status            int
	}{
		{"www.example.com", "/a", "", 401},
		{"www.example.com", "/a", "wrong", 401},
		{"www.example.com", "/a", reader, 403},
		{"example.com", "/a", allowed, 403},
		{"example.com", "/a", other, 403},
		{"www.example.com", "/fixed/a", allowed, 405},
		{"open.example.com", "/a", other, 405},
		{"unknown.example.com", "/a", other, 421},
	} {
		resp := send(methodPurge, tt.host, tt.path, tt.token)
		if resp.StatusCode != tt.status {
			t.Errorf("%+v: %s", tt, resp.Status)
		}
		if allow := resp.Header.Get("Allow"); tt.status == 405 && (allow == "" || strings.Contains(allow, methodPurge)) {
			t.Errorf("%+v: Allow: %q", tt, allow)
		}
	}
	stored := func() string {
		t.Helper()
		resp := send("GET", "www.example.com", "/a", "")
		if body, err := io.ReadAll(resp.Body); err != nil || string(body) != "page" {
			t.Errorf("%v %q", err, body)
		}
		return resp.Header.Get("Cache-Status")
	}
	if first, second := stored(), stored(); !strings.Contains(first, "fwd=uri-miss") || !strings.Contains(second, "hit") {
		t.Errorf("%s, then %s", first, second)
	}
	resp := send(methodPurge, "www.example.com", "/a", allowed)
	if body, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != 200 || !strings.Contains(string(body), `"http://www.example.com/a"`) {
		t.Errorf("%v %s: %s", err, resp.Status, body)
	}
	if status := stored(); strings.Contains(status, "hit") {
		t.Errorf("after a purge: %s", status)
	}
	if n := forwarded.Load(); n != 0 {
		t.Errorf("the origin saw %d", n)
	}
}

const purgeScopeSites = `
origins: {web: {url: WEB}}
hosts:
  - names: [shop.test, outlet.test]
    origin: web
    purge_from: [127.0.0.1]
    cache: {groups: [xkey]}
    redirects: [{path: /moved, to: /new}]
  - {names: [closed.test], origin: web, cache: {groups: [xkey]}}
  - {names: [blog.test], origin: web, routes: [{path: /blog/*, purge_from: [127.0.0.1]}, {path: /, purge_from: [127.0.0.1]}]}
  - {names: [varnish.test], origin: web, purge_from: [192.0.2.1], methods: [GET, BAN]}
`

func TestPurgeReachesOnlyPermittedHosts(t *testing.T) {
	s := startRuleSite(t, purgeScopeSites)
	const get = "GET /blog/a | Say: xkey: p1 > 200"
	for _, c := range []struct{ host, request, purged string }{
		{"shop.test", "PURGE / | xkey: p1 > 200", "shop.test outlet.test"},
		{"shop.test", "PURGE / | xkey: " + manyTags(600) + " p1 | Idempotency-Key: 1 > 200", "shop.test outlet.test"},
		{"shop.test", "PURGE / | X-Magento-Tags-Pattern: .* > 200", "shop.test outlet.test"},
		{"shop.test", "PURGE /.* > 200", "shop.test"},
		{"shop.test", "BAN / | X-Host: .* | X-Url: ^/blog/.* > 200", "shop.test outlet.test"},
		{"blog.test", "BAN / > 400", ""},
		{"shop.test", "PURGE / > 200", ""},
		{"shop.test", "PURGE /moved > 200", ""},
		{"shop.test", "PURGE /blog/a | Cache-Tags: p1 > 400", ""},
		{"shop.test", "BAN / | X-Host: ^(shop.test|closed.test)$ > 400", ""},
		{"shop.test", "BAN / | Via: 1.1 other > 403", ""},
		{"10.0.0.7:6081", "PURGE / | xkey: p1 > 200", "shop.test outlet.test"},
		{"cache", "PURGE /blog/a > 200", "shop.test outlet.test"},
		{"cache", "BAN / | X-Forwarded-For: 192.0.2.9 > 421", ""},
		{"cache", "GET /blog/a > 421", ""},
		{"typo.test", "PURGE / > 421", ""},
		{"blog.test", "PURGE /blog/.* > 200", "blog.test"},
		{"blog.test", "PURGE /blog/b | X-Magento-Tags-Pattern: .* > 400", ""},
		{"closed.test", "BAN / | xkey: p1 > 200 | saw BAN /", ""},
		{"varnish.test", "BAN /other > 200 | saw BAN /other", ""},
	} {
		hosts := []string{"shop.test", "outlet.test", "closed.test", "blog.test"}
		for _, host := range hosts {
			s.expect(host, get)
		}
		s.expect(c.host, c.request)
		for _, host := range hosts {
			want := "*hit*"
			if slices.Contains(strings.Fields(c.purged), host) {
				want = "*stored*"
			}
			if s.expect(host, get+" | Cache-Status: "+want); t.Failed() {
				t.Fatalf("after %.80s to %s", c.request, c.host)
			}
		}
	}
}

func manyTags(n int) string {
	tags := make([]string, n)
	for i := range tags {
		tags[i] = fmt.Sprint("a", i)
	}
	return strings.Join(tags, " ")
}

// edge cannot list the names behind a wildcard, so it must not confirm a purge that was meant for them.
func TestPurgeToAnAddressWithWildcards(t *testing.T) {
	site := func(host string) *ruleSite {
		return startRuleSite(t, "origins: {web: {url: WEB}}\nhosts: [{origin: web, purge_from: [127.0.0.1], "+host+"}]")
	}
	const get = "GET /a | Say: Cache-Tag: p1 > 200 | Cache-Status: *stored*"
	s := site(`names: ["*"]`)
	s.expect("127.0.0.1", get, "PURGE /a > 200", get, "PURGE / | Cache-Tag: p1 > 400", "PURGE /.* > 400")
	s.expect("www.a.test", get, "PURGE / | Cache-Tag: p1 > 200", get)
	site(`names: [a.test, "*.a.test"]`).expect("127.0.0.1", "PURGE / | Cache-Tag: p1 > 400")
	site(`names: ["*.a.test", 127.0.0.1]`).expect("127.0.0.1", "PURGE / | Cache-Tag: p1 > 400")
	for _, host := range []string{`names: ["*"], cache: {key: {host: false}}`, `names: [www.a.test, 127.0.0.1]`} {
		s = site(host)
		listeners, _ := s.server.Addresses()
		for _, name := range []string{"www.a.test", "www.a.test" + portOf(listeners[0])} {
			s.expect(name, get)
			s.expect("127.0.0.1", "PURGE / | Cache-Tag: p1 > 200")
			s.expect(name, get, "PURGE /a > 200")
		}
	}
}
