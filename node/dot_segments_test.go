package node

import "testing"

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
