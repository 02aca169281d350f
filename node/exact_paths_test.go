package node

import "testing"

func TestPasswordOnAnExactPathClosesThePathsBelow(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: WEB}}
hosts:
  - names: [a.test]
    origin: web
    routes: [{path: /admin, access: {users: {a: "{SHA}GpHWL3ymc5liWkNopqtdSjuqYHM="}}}, {path: /admin/help/*}]`)
	s.expect("a.test", "GET /admin > 401", "GET /admin/help/a > 200", "GET /admin-help > 200",
		"GET /admin/users > 400 | saw below a restricted path whose pattern does not end in /*",
		"POST /admin/users > 400")
}
