package route

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestCookiePatterns(t *testing.T) {
	for _, test := range []struct {
		names       []string
		exact, take string // take: the matches among a, b1, b2, _ga, _gat
	}{
		{nil, "", ""},
		{[]string{"b", "a", "a"}, "a b", ""},
		{[]string{"a", "b*"}, "a", "b1 b2"},
		{[]string{"b*", "!b2"}, "", "b1"},
		{[]string{"!_ga*"}, "", "a b1 b2"},
		{[]string{"a", "!a"}, "", "b1 b2 _ga _gat"},
	} {
		exact, patterns := compileCookies(test.names)
		var take []string
		for _, name := range []string{"a", "b1", "b2", "_ga", "_gat"} {
			if patterns.Match(name) {
				take = append(take, name)
			}
		}
		if strings.Join(exact, " ") != test.exact || strings.Join(take, " ") != test.take || patterns.HasPatterns() != (take != nil) {
			t.Errorf("%q: %q and %q", test.names, exact, take)
		}
	}
}

func TestRemoves(t *testing.T) {
	rules := compileFields(Fields{Remove: []string{"X-Amz-*", "Server", "Via", "c*"}})
	for name, want := range map[string]bool{
		"x-amz-id": true, "server": true, "via": true, "cookie": true, "x-am": false, "server-timing": false,
		"content-length": false, "connection": false, "cache-status": false,
	} {
		if rules.Removes(name) != want {
			t.Errorf("%s: %v", name, !want)
		}
	}
}

func TestWarnHosts(t *testing.T) {
	hosts := []Host{{
		Names:     []string{"*"},
		Origin:    "web",
		Access:    Access{Deny: []string{"0.0.0.0", "192.0.2.1", "::"}},
		Cache:     Cache{Targets: []string{"X-*"}, Key: Key{Cookies: []string{"a*"}}},
		Request:   Fields{Set: map[string]string{"X-Client": "{client}", "X-Host": "{host} and {rest}", "X-Json": `{"a": 1}`}},
		Response:  Fields{Remove: []string{"x-*"}, Add: map[string]string{"X-Who": "$remote_addr", "X-Whom": "{client}"}},
		Redirects: []Redirect{{Path: "/old/", To: "/new"}},
		Routes:    []Path{{Path: "/api/"}, {Path: "/both/"}, {Path: "/both/*"}, {Path: "/"}, {Path: "/a"}},
	}}
	var got []string
	WarnHosts(hosts, func(path, warning string) { got = append(got, path+": "+warning) })
	want := []string{
		`[0].access.deny[0]: "0.0.0.0" is a single address that no client has: ` +
			`write 0.0.0.0/0 and "::/0" to match all clients`,
		`[0].access.deny[2]: "::" is a single address that no client has: ` +
			`write 0.0.0.0/0 and "::/0" to match all clients`,
		`[0].redirects[0].path: "/old/" matches only this exact path: write "/old/*" to include the paths below it`,
		`[0].request.set.X-Host: {rest} is not a known placeholder and is sent literally`,
		`[0].response.add.X-Who: $remote_addr is not a known placeholder and is sent literally`,
		`[0].cache.targets: "X-*" matches no header: wildcards are not supported here, so list each header`,
		`[0].routes[0].path: "/api/" matches only this exact path: write "/api/*" to include the paths below it`,
	}
	if !slices.Equal(got, want) {
		t.Error(fmt.Sprint(strings.Join(got, "\n")))
	}
}
