package e2e

import "testing"

func TestPublishedPagesAreRestrictedUnderEveryURL(t *testing.T) {
	t.Parallel()
	n, _ := startConfigured(t, publishedConfig+`hosts:
  - names: ["*"]
    origin: published
    rules: [{when: {path: [/staff/*, "/docs/**.html"]}, access: {allow: []}}]
`)
	n.publish(t, 0, siteDir(t, "index.html", "home", "docs/a.js", "script", "staff.html", "secret",
		"docs/index.html", "secret", "docs/b.js.html", "secret", "docs/c.html", "secret", "docs/c.html.br", "secret"))
	n.wantPages(t, "/", "200 home", "/docs/a.js", "200 script", "/staff", "403", "/staff.html", "400",
		"/docs/", "400", "/docs/b.js", "404", "/docs/c", "400", "/docs/c.html.br", "400")
}
