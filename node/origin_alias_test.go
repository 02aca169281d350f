package node

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestRestrictionsApplyToOriginAliases(t *testing.T) {
	app := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(app.Close)
	dir := t.TempDir()
	s := startRuleSite(t, `
origins:
  app: {url: `+app.URL+`}
  slow: {url: `+app.URL+`/, header_timeout: 5m}
  blog: {url: `+app.URL+`, host: blog.test}
  files: {directory: `+dir+`}
  copy: {directory: `+dir+`/}
hosts:
  - names: [a.test]
    origin: app
    routes:
      - {path: /team/*, access: {allow: []}}
      - {path: /staff/*, origin: files, access: {allow: []}}
      - {path: /slow/*, origin: slow, rewrite: {strip_prefix: /slow}}
      - {path: /blog/*, origin: blog, rewrite: {strip_prefix: /blog}}
      - {path: /copy/*, origin: copy, rewrite: {strip_prefix: /copy}}`)
	s.expect("a.test", "GET /slow/team/a > 400", "GET /copy/staff/a > 400",
		"GET /slow/a > 404", "GET /blog/team/a > 404", "GET /copy/team/a > 404", "GET /slow/staff/a > 404")
}
