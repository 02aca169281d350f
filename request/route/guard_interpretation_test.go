package route

import "testing"

func TestEscapedSlashIsRestricted(t *testing.T) {
	for name, host := range restrictedHosts("web", "/@acme/*", "/projects/acme/*", "/a/b") {
		expectOutcomes(t, name, newTable(t, host), map[string]string{
			"checked": "/@acme%2fui /@acme%2Fui/-/ui.tgz /projects/acme%2Fweb/issues /projects%2Facme%2Fweb /a%2Fb",
			"400":     `/@ACME%2fui /%40acme%2fui /@%61cme%2fui /%2F@acme/ui //@acme%2fui /@acme%5Cui /@acme;a%2fui /@acme%2f../ui`,
			"open":    "/@angular%2fcore /@acme%252fui /projects/other%2Fweb",
		})
	}
}

func TestEscapedSlashUsesStricterInterpretation(t *testing.T) {
	strip := func(prefix string, p Policy) Policy {
		p.Rewrite = &Rewrite{StripPrefix: prefix}
		return p
	}
	host := simpleHost("web", "*")
	host.Routes = []Path{
		{"/team/*", loginPolicy}, {"/team/open/*", publicPolicy}, {"/team/board/*", otherLoginPolicy}, path("/team/files/*", "files"),
		{"/npm/*", strip("/npm", Policy{})}, {"/npm/@acme/*", strip("/npm", loginPolicy)}, {"/app/*", strip("/app", loginPolicy)},
	}
	host.Rules = []Rule{
		{When: whenPath("/projects/*/keys"), Policy: loginPolicy}, {When: whenPath("/projects/open/*"), BodyBytes: 1},
		{When: whenPath("/team/shared/*"), Policy: publicPolicy},
	}
	table := newTable(t, host)
	expectOutcomes(t, "readings", table, map[string]string{
		"checked": "/team/open%2Fa /team/shared%2Fa /team/files%2Fa /npm/@acme%2fui /projects/a%2Fb/keys /projects%2Fa%2Fkeys",
		"400":     "/team/board%2Fa /app%2Fa /projects/open%2Fb/keys",
		"open":    "/team/open/a%2Fb /projects/open%2Fb",
	})
	for target, want := range map[string]struct {
		origin string
		bypass bool
	}{"/team/files%2Fa": {"files", true}, "/team/files/a%2Fb": {"files", false}, "/team/open%2Fa": {"web", true}, "/team/a": {"web", false}} {
		if r := apply(t, table, get(target)); r.Origin != want.origin || r.Bypass != want.bypass {
			t.Errorf("%s: origin %s, bypass %v", target, r.Origin, r.Bypass)
		}
	}
}
