package node

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"testing"
)

func TestDotSegments(t *testing.T) {
	s := startRuleSite(t, `
origins: {web: {url: WEB}, shop: {url: WEB/shop}, tried: {url: WEB, try: ["/shop{path}"]}}
hosts:
  - {names: [plain.test], origin: web}
  - {names: [cookie.test], origin: web, rules: [{when: {cookies: [a]}, cache: {bypass: true}}]}
  - {names: [route.test], origin: web, routes: [{path: /team/*, access: {allow: []}}]}
  - {names: [rule.test], origin: web, rules: [{when: {path: [/team/*]}, respond: {status: 403}}]}
  - {names: [prefix.test], origin: web, rewrite: {add_prefix: /shop}}
  - {names: [folder.test], origin: shop}
  - {names: [try.test], origin: tried}
  - {names: [fallback.test], origin: web, fallback: {origin: shop}}`)
	for range 2 {
		for _, target := range []string{"/x%5Cy/../team/a", "/../a", "/%2e%2E/a", "/a/..%2Fb", "/a/..;x/b", "/a/..%3Bx/b", "/a/."} {
			for _, host := range []string{"plain", "cookie"} {
				s.expect(host+".test", "POST "+target+" > 200 | saw POST "+target)
			}
			for _, host := range []string{"route", "rule", "prefix", "folder", "try", "fallback"} {
				s.expect(host+".test", "GET "+target+" > 400", "GET /a..b/.../.c?d=/../ > 200")
			}
		}
		if err := s.reload(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestSingleDotsAreDroppedWhereTheyWouldBeRefused(t *testing.T) {
	s := startRuleSite(t, `
origins: {web: {url: WEB}, auth: {url: API}, shop: {url: WEB/shop}, files: {directory: DIR/www}}
hosts:
  - {names: [plain.test], origin: web}
  - {names: [mixed.test], origin: files, fallback: {statuses: [404], origins: [web]}}
  - {names: [route.test], origin: web, routes: [{path: /team/*, access: {allow: []}}]}
  - {names: [rule.test], origin: web, rules: [{when: {path: [/team/*]}, respond: {status: 403}}]}
  - {names: [ask.test], origin: web, access: {ask: {origin: auth}}}
  - {names: [folder.test], origin: shop}
  - {names: [files.test], origin: files}`, "www/apt/Release", "outside")
	for _, host := range []string{"plain.test", "mixed.test"} {
		s.expect(host, "GET /apt/./a > 200 | saw GET /apt/./a", "GET /apt/a > 200 | saw GET /apt/a")
	}
	for _, host := range []string{"route.test", "rule.test", "ask.test"} {
		s.expect(host, "GET /apt/././a?b=/./ > 200 | saw GET /apt/a?b=/./", "GET /apt/a?b=/./ > 200"+wantCacheHit,
			"POST /./a > 200 | saw POST /a",
			"GET /./../a > 400", "GET /%2e/a > 400", "GET /.;/a > 400", "GET /./a/. > 400", "GET /.%2Fa > 400")
	}
	for _, host := range []string{"route.test", "rule.test"} {
		s.expect(host, "GET /./team/a > 403", "GET /team/./a > 403", "GET /.//team/a > 400", "GET /./TEAM/a > 400")
	}
	s.expect("folder.test", "GET /./a > 200 | saw GET /shop/a")
	s.expect("files.test", "GET /./apt/./Release > 200", "GET /apt/%2e/Release > 404", "GET /./../outside > 404")
}

func TestSignaturesCoverThePathWithoutSingleDots(t *testing.T) {
	const secret = "0123456789abcdef0123456789abcdef"
	s := startRuleSite(t, `
origins: {web: {url: WEB}}
hosts:
  - {names: [link.test], origin: web, routes: [{path: /apt/*, access: {signed: {secrets: [`+secret+`]}}}]}
  - {names: [plain.test], origin: web, access: {signed: {secrets: [`+secret+`]}}}
  - {names: [token.test], origin: web, access: {signed: {secrets: [`+secret+`], signature: path}}}`)
	sign := func(text string) string {
		mac := hmac.New(sha256.New, []byte(secret))
		mac.Write([]byte(text))
		return base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
	}
	query := func(url string) string { return "?expires=4000000000&sig=" + sign("4000000000 "+url) }
	s.expect("link.test", "GET /apt/./a"+query("link.test/apt/a")+" > 200 | saw GET /apt/a",
		"GET /apt/./a"+query("link.test/apt/./a")+" > 403", "GET /./apt/a > 403")
	s.expect("plain.test", "GET /apt/./a"+query("plain.test/apt/./a")+" > 200 | saw GET /apt/./a",
		"GET /apt/./a"+query("plain.test/apt/a")+" > 403")
	token := "/t/4000000000/2/" + sign("folder 4000000000 token.test/apt/pool/")
	s.expect("token.test", "GET "+token+"/apt/./pool/./a > 200 | saw GET /apt/pool/a",
		"GET /."+token+"/apt/pool/b > 200 | saw GET /apt/pool/b",
		"GET "+token+"/apt/./other/a > 403", "GET "+token+"/apt/pool/./ > 403", "GET "+token+"/apt/pool/./../a > 403")

	// A purge keeps the dots, because the host may have stored that spelling before it had a route.
	const url = "http://link.test/./apt/a"
	if got := s.routes.withoutToken(url + query("link.test/apt/a")); got != url {
		t.Errorf("a purge of a signed link names %q, want %q", got, url)
	}
}
