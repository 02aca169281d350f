package route

import (
	"fmt"
	"testing"
)

func tableWithLayouts(t *testing.T, host Host) *Table {
	table := newTable(t, host)
	table.SetLayouts(map[string]*Layout{
		"files":  {Try: []string{"{path}", "{path}.html", "/app.html"}, Index: "index.html", Compressed: []string{".gz", ".br"}},
		"bucket": {Try: []string{"/v2{path}", "/v2{path}/index.html"}},
		"web":    {Server: true},
	})
	return table
}

func TestRestrictionsCoverEveryPathToAFile(t *testing.T) {
	for name, host := range restrictedHosts("files", "/report.html", "/staff/*", "/a/index.html", "/b/", "/app.html", "/both", "/both.html") {
		host.Routes = append(host.Routes, Path{"/en/*", Policy{Rewrite: &Rewrite{StripPrefix: "/en"}}},
			Path{"/p/*", Policy{Rewrite: &Rewrite{To: "/{1}.html?from={1}"}}},
			Path{"/api/*", Policy{Origin: "web", Rewrite: &Rewrite{StripPrefix: "/api"}}},
			Path{"/old/*", Policy{Origin: "web", Fallback: Fallback{Origin: "files", Rewrite: &Rewrite{StripPrefix: "/old"}}}},
			Path{"/shared/*", Policy{Access: publicPolicy.Access, Rewrite: &Rewrite{To: "/staff/shared/{1}"}}})
		expectOutcomes(t, name, tableWithLayouts(t, host), map[string]string{
			"400": "/report /r%65port /report.html.gz /report.html%2EBR /staff.html /staff.html.gz /a/ /b/index.html " +
				"/en/staff/a /en/STAFF/a /en//staff/a /en/report /en/report.html.gz /p/report /p/staff/a /old/staff/a",
			"checked": "/report.html /staff /staff/ /staff/a.gz /a/index.html /b/ /both /both.html",
			"open":    "/ /about /about.html.gz /a/b /b/c /en /en/about /p/about /api/staff/a /old/a /shared/a",
		})
	}
	for name, host := range restrictedHosts("bucket", "/v2/*", "/a/index.html", "/b") {
		expectOutcomes(t, name, tableWithLayouts(t, host), map[string]string{"400": "/a /a/ /b/index.html", "open": "/ /c"})
	}
}

func TestGuardAccountsForHostRewrite(t *testing.T) {
	for name, host := range restrictedHosts("web", "/team/*", "/site/*") {
		host.Rewrite = &Rewrite{AddPrefix: "/site"}
		host.Routes = append(host.Routes, Path{"/en/*", Policy{Rewrite: &Rewrite{StripPrefix: "/en", AddPrefix: "/site"}}},
			Path{"/raw/*", Policy{Rewrite: &Rewrite{StripPrefix: "/raw"}}})
		expectOutcomes(t, name, tableWithLayouts(t, host), map[string]string{
			"400": "/en/team/a /raw/site/team/a /raw//SITE;a/team/a", "checked": "/team/a", "open": "/a /en/a /raw/team/a /raw/site/a",
		})
	}
}

// A try entry can lead to a file that the host's rewrite serves under a restricted path.
func TestGuardAccountsForHostRewriteAfterTry(t *testing.T) {
	for name, host := range restrictedHosts("bucket", "/team/*") {
		host.Rewrite = &Rewrite{AddPrefix: "/site"}
		host.Routes = append(host.Routes, Path{"/raw/*", Policy{Rewrite: &Rewrite{StripPrefix: "/raw"}}})
		table := newTable(t, host)
		table.SetLayouts(map[string]*Layout{"bucket": {Try: []string{"{path}", "/site{path}"}}})
		expectOutcomes(t, name, table, map[string]string{"checked": "/team/a", "open": "/a /raw/a /raw/team/a"})
		if _, r := outcome(table, get("/raw/team/a")); r != nil && !r.ExactPathOnly {
			t.Errorf("%s: /raw/team/a may be served from /site/team/a, want only from /team/a", name)
		}
	}
	for name, host := range restrictedHosts("bucket", "/app/old/team/*") {
		host.Rewrite = &Rewrite{StripPrefix: "/app"}
		table := newTable(t, host)
		table.SetLayouts(map[string]*Layout{"bucket": {Try: []string{"/v2{path}", "/v2/old{path}"}}})
		expectOutcomes(t, name, table, map[string]string{"400": "/team/a /app/team/a", "open": "/a /app/a /app/old/a"})
	}
}

// A route that lifts a deny list works with a rewrite of the host as it does without one.
func TestHostRewriteRefusesNoMoreSpecificRoute(t *testing.T) {
	for _, rewrite := range []*Rewrite{nil, {AddPrefix: "/site"}} {
		host := simpleHost("files", "*")
		host.Rewrite = rewrite
		host.Access = Access{Deny: []string{"192.0.2.0/24"}}
		lifted := Policy{Access: Access{Deny: []string{}}}
		unchanged := Policy{Access: lifted.Access, Rewrite: &Rewrite{}}
		host.Routes = []Path{{"/", lifted}, {"/blocked", lifted}, {"/help/*", lifted}, {"/terms", unchanged}}
		expectOutcomes(t, fmt.Sprint("rewrite ", rewrite), tableWithLayouts(t, host), map[string]string{
			"open": "/ /blocked /help /help/ /help/a /terms", "checked": "/a /index.html /blocked.html",
		})
	}
}

func TestDeliberateAccessToDerivedPaths(t *testing.T) {
	host := simpleHost("files", "*")
	host.Access = loginPolicy.Access
	host.Routes = []Path{
		{"/", publicPolicy}, {"/login", publicPolicy}, {"/terms.html", publicPolicy}, {"/open/*", publicPolicy}, {"/open/report.html", loginPolicy},
		{"/docs/*", publicPolicy}, {"/docs.html", otherLoginPolicy}, {"/board.html", otherLoginPolicy}, {"/chair.html", otherLoginPolicy},
		{"/links/*", Policy{Access: Access{Public: true, Signed: &Signed{Secrets: []string{"k"}}}, Rewrite: &Rewrite{To: "/private/{1}"}}},
		{"/app/*", Policy{Rewrite: &Rewrite{To: "/index.php?q={1}"}}},
	}
	host.Rules = []Rule{{When: whenPath("/help", "/faq/*", "/board/*", "/wiki/*", "/**.css"), Policy: publicPolicy}, {When: whenPath("/private/*", "/wiki.html", "*.php", ".*"), Respond: &Respond{Status: 404}}}
	expectOutcomes(t, "deliberate", tableWithLayouts(t, host), map[string]string{
		"400": "/open/report /docs /board /wiki /chair", "checked": "/a /links/a /app/a", "open": "/ /login /terms.html /open /open/ /docs/ /help /faq /wiki/a /a.css",
	})
}

func TestRewriteCannotAssembleDotSegments(t *testing.T) {
	host := simpleHost("web", "*")
	host.Rules = []Rule{
		{When: whenPath("/a/*-*"), Rewrite: &Rewrite{To: "/public/{1}{2}/a"}},
		{When: whenPath("/b/*"), Rewrite: &Rewrite{To: "/../beside/{1}"}},
	}
	expectOutcomes(t, "dots", newTable(t, host), map[string]string{"400": "/a/.-. /a/.%2-e", "open": "/a/b.-.c /b/c"})
}

func TestStaticPageBesideItsFormHandler(t *testing.T) {
	for origin, want := range map[string]string{"files": "open", "web": "400"} {
		host := simpleHost(origin, "*")
		host.Routes = []Path{{"/contact", Policy{Origin: "web", Methods: []string{"POST"}}}}
		expectOutcomes(t, origin, tableWithLayouts(t, host), map[string]string{want: "/contact/", "checked": "/contact"})
	}
}

func TestOnlyARestrictionOfItsOwnHidesAFixedPage(t *testing.T) {
	loginRule := func(when When) []Rule { return []Rule{{When: when, Policy: loginPolicy}} }
	publicRule := func(when When) []Rule { return []Rule{{When: when, Policy: publicPolicy}} }
	paths := func(pattern string) Conditions { return Conditions{Path: []string{pattern}} }
	shared := Path{"/share/*", publicPolicy}
	page := []Path{{"/app.html", loginPolicy}}
	for name, c := range map[string]struct {
		host   Policy
		routes []Path
		rules  []Rule
		hidden bool
	}{
		"a route":                 {routes: page, hidden: true},
		"a route for an alias":    {routes: []Path{{"/app", loginPolicy}}, hidden: true},
		"a rule":                  {rules: loginRule(whenPath("/app.html")), hidden: true},
		"beside a public folder":  {routes: append([]Path{shared}, page...), hidden: true},
		"beside a public type":    {routes: page, rules: publicRule(whenPath("/**.css")), hidden: true},
		"a rule without the type": {rules: loginRule(When{paths("/app.*"), paths("*.css")}), hidden: true},
		"all but it is public":    {host: loginPolicy, rules: publicRule(When{Not: paths("/app.html")}), hidden: true},
		"the host":                {host: loginPolicy, routes: []Path{shared}},
		"a route for all":         {routes: []Path{shared, {"/*", loginPolicy}}},
		"a route with a setting":  {host: loginPolicy, routes: []Path{shared, {"/app.html", Policy{BodyBytes: 1}}}},
		"a rule for all others":   {rules: loginRule(When{Not: paths("/share/*")})},
		"an exact public route":   {routes: append([]Path{{"/share/a.css", publicPolicy}}, page...)},
		"an exact public rule":    {routes: page, rules: publicRule(whenPath("/share/a.css"))},
		"respond":                 {rules: []Rule{{When: whenPath("/app.html"), Respond: &Respond{Status: 404}}}},
	} {
		host := Host{Names: []string{"*"}, Policy: c.host, Routes: c.routes, Rules: c.rules}
		host.Origin = "files"
		table := tableWithLayouts(t, host)
		expectOutcomes(t, name, table, map[string]string{"open": "/share/a.css"})
		if _, r := outcome(table, get("/share/a.css")); r != nil && r.NoFixedTry != c.hidden {
			t.Errorf("%s: /app.html is hidden: %v, want %v", name, r.NoFixedTry, c.hidden)
		}
	}
}

func TestRestrictedTopNotFoundPageIsSkipped(t *testing.T) {
	for pattern, want := range map[string]bool{"/404.html": true, "/404": true, "/*": false, "/docs/404.html": false} {
		host := simpleHost("site", "*")
		host.Routes = []Path{{pattern, loginPolicy}, {"/open/*", publicPolicy}}
		table := newTable(t, host)
		table.SetLayouts(map[string]*Layout{"site": {Try: []string{"{path}", "{path}.html"}, NotFoundDepth: 4}})
		if got := apply(t, table, get("/open/a")).NoRootNotFoundPage; got != want {
			t.Errorf("with a login on %s, /404.html is skipped: %v, want %v", pattern, got, want)
		}
	}
}

func TestFixedPageIsHiddenUnderEverySpelling(t *testing.T) {
	for pattern, want := range map[string]bool{
		"/app": true, "/app/": true, "/APP/*": true, "/app/Index.html": true, "/app/other": false, "/*": false,
	} {
		asRoute := Host{Routes: []Path{{pattern, loginPolicy}, {"/open/*", publicPolicy}}}
		asRule := Host{Rules: []Rule{
			{When: whenPath(pattern), Policy: loginPolicy},
			{When: whenPath("/open/*"), Policy: publicPolicy},
		}}
		for kind, host := range map[string]Host{"route": asRoute, "rule": asRule} {
			host.Names = []string{"*"}
			host.Origin = "site"
			table := newTable(t, host)
			table.SetLayouts(map[string]*Layout{"site": {Try: []string{"{path}", "/app/index.html"}, Index: "index.html"}})
			if got := apply(t, table, get("/open/a")).NoFixedTry; got != want {
				t.Errorf("with a login on the %s %s, /app/index.html is skipped: %v, want %v", kind, pattern, got, want)
			}
		}
	}
}
