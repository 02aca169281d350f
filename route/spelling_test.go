package route

import (
	"slices"
	"strings"
	"testing"
)

var withLogin = Policy{Access: Access{Ask: &Ask{Origin: "auth"}}}

func TestSpellingsOfProtectedPaths(t *testing.T) {
	paths := []string{"/b%C3%BCro/*", "/Kunden/*", "/@team/*", "/a%7Bb/*"}
	var routes []Path
	for _, path := range paths {
		routes = append(routes, Path{Path: path, Policy: withLogin})
	}
	table, err := NewTable([]Host{
		{Names: []string{"routes"}, Policy: Policy{Origin: "o"}, Routes: routes},
		{Names: []string{"rules"}, Policy: Policy{Origin: "o"}, Rules: []Rule{{When: When{Conditions: Conditions{Path: paths}}, Policy: withLogin}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	for want, targets := range map[string][]string{
		"refused": {"/bu%CC%88ro/a", "/bu\u0308ro/a", "/%E2%84%AAunden/a", "/%40team/a"},
		"checked": {"/b%C3%BCro/u%CC%88", "/Kunden/a%20b", "/@team/%40", "/a%7Bb/a"},
		"open":    {"/u%CC%88ber", "/%2540team/a", "/100%"},
	} {
		for _, target := range targets {
			for _, host := range []string{"routes", "rules"} {
				r, err := table.Match(host, target)
				if err == nil {
					r, err = r.Apply(&Request{Target: target})
				}
				got := "open"
				if err != nil {
					got = "refused"
				} else if r.Credentials.Required() {
					got = "checked"
				}
				if got != want {
					t.Errorf("%s %s: %s, want %s", host, target, got, want)
				}
			}
		}
	}
}

func TestWarnOfUnprotectedAlias(t *testing.T) {
	h := Host{Policy: Policy{Origin: Published}, Routes: []Path{{Path: "/open.html"}}}
	for _, path := range []string{"/report.html", "/team/index.html", "/both.html", "/both", "/all/*", "/all/a.html"} {
		h.Routes = append(h.Routes, Path{Path: path, Policy: withLogin})
	}
	var got []string
	WarnHosts([]Host{h}, func(_, warning string) { got = append(got, strings.Split(warning, `"`)[1]) })
	if !slices.Equal(got, []string{"/report", "/team/"}) {
		t.Error(got)
	}
}
