package config

import "testing"

func TestLimitsAreDividedOnlyAmongSeveralOrigins(t *testing.T) {
	const origins = `server: {http: [":80"]}
origins: {a: {url: "http://a.test"}, b: {url: "http://b.test"}}
hosts: `
	for hosts, want := range map[string]bool{
		`[{names: [x.test], origin: a}, {names: [y.test], origin: a}]`:                 false,
		`[{names: [x.test], origin: a, fallback: {origin: b}}]`:                        false,
		`[{names: [x.test], origin: a, access: {ask: {origin: b}}}]`:                   false,
		`[{names: [x.test], routes: [{path: /a/*, origin: a}]}]`:                       false,
		`[{names: [x.test], origin: a}, {names: [y.test], origin: b}]`:                 true,
		`[{names: [x.test], origin: a}, {names: [y.test], origin: published}]`:         true,
		`[{names: [x.test], origin: published}, {names: [y.test], origin: published}]`: true,
		`[{names: [x.test], origin: a, routes: [{path: /b/*, origin: b}]}]`:            true,
		`[{names: [x.test], origin: a, rules: [{when: {path: [/b/*]}, origin: b}]}]`:   true,
	} {
		got := parseShipped(t, "edge.yaml", origins+hosts, "").Server.Limits.SeveralOrigins
		if got != want {
			t.Errorf("%s has several origins: got %v, want %v", hosts, got, want)
		}
	}
}
