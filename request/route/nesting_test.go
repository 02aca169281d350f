package route

import "testing"

func TestInnerRoutesInheritCredentials(t *testing.T) {
	ask := func(origin string) Policy { return Policy{Access: Access{Ask: &Ask{Origin: origin}}} }
	host := simpleHost("web", "*")
	host.Routes = []Path{
		{Path: "/team/files/old/*"}, {Path: "/team/files/*"}, {Path: "/team"}, {Path: "/team/"}, {Path: "/teams/*"},
		{Path: "/team/*", Policy: ask("team")},
		{Path: "/*", Policy: ask("site")},
		{Path: "/team/board/*", Policy: ask("board")}, {Path: "/team/board/a"},
		{Path: "/team/links/*", Policy: Policy{Access: Access{Signed: &Signed{Secrets: []string{"k"}}}}}, {Path: "/team/links/a"},
		{Path: "/team/css/*", Policy: Policy{Access: Access{Public: true}}}, {Path: "/team/css/a"},
	}
	table := newTable(t, host)
	for path, want := range map[string]string{
		"/team/files/old/a": "team", "/team/files/a": "team", "/team": "team", "/team/": "team", "/teams/a": "site", "/": "site",
		"/team/board/a": "board", "/team/links/a": "team signed", "/team/css/a": "",
	} {
		got, c := "", apply(t, table, get(path)).Credentials
		if c.Ask != nil {
			got = c.Ask.Origin
		}
		if c.Signature != nil {
			got += " signed"
		}
		if got != want {
			t.Errorf("%s requires %q, want %q", path, got, want)
		}
	}
}

func TestRouteInsidePublicRouteKeepsTheHostsCredentials(t *testing.T) {
	host := simpleHost("files", "*")
	host.Access = loginPolicy.Access
	host.Routes = []Path{
		{"/open/*", publicPolicy}, {Path: "/open/drafts/*"}, {Path: "/open/drafts/old/*"}, {Path: "/open/a.html"}, {"/open/css/*", publicPolicy},
		{"/open/links/*", Policy{Access: Access{Signed: &Signed{Secrets: []string{"k"}}}}},
	}
	table := tableWithLayouts(t, host)
	expectOutcomes(t, "inside public", table, map[string]string{
		"checked": "/a /open/drafts/a /open/drafts/old/a /open/a.html", "open": "/open/b /open/css/a", "400": "/open/DRAFTS/a /open/a",
	})
	if c := apply(t, table, get("/open/links/a")).Credentials; c.Ask == nil || c.Signature == nil {
		t.Errorf("/open/links/a requires %+v, want the host's check and its own", c)
	}
}
