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
