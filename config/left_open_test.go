package config

import (
	"strings"
	"testing"
)

// verdictOn returns the errors and the warnings about a host with the given settings, which begin in line 3.
func verdictOn(settings string) (refusal, warnings string) {
	const origins = `origins: {sub: {url: "http://127.0.0.1:81/private"}, other: {url: "http://127.0.0.1:82"}, ` +
		`php: {url: "http://127.0.0.1:83", try: ["{path}", /index.php]}, `
	text := strings.NewReplacer("origins: {", origins, "origin: web", "origin: web, "+settings).Replace(minimalConfig)
	parsed, err := Parse("edge.yaml", []byte(text), environment(""))
	if err != nil {
		return err.Error(), ""
	}
	for _, w := range parsed.Warnings() {
		if strings.Contains(w.String(), "hosts[0]") {
			warnings += w.String() + "\n"
		}
	}
	return "", warnings
}

// wantVerdicts checks pairs of settings and a part of the verdict, which begins with "error: " or "warning: ".
func wantVerdicts(t *testing.T, cases [][2]string) {
	t.Helper()
	for _, c := range cases {
		refusal, warnings := verdictOn(c[0])
		kind, want, _ := strings.Cut(c[1], ": ")
		got := map[string]string{"error": refusal, "warning": warnings}[kind]
		if !strings.Contains(got, want) || (kind == "" && refusal+warnings != "") {
			t.Errorf("%s:\ngot the errors %q and the warnings %q\nwant %q", c[0], refusal, warnings, c[1])
		}
	}
}

const office = "access: {allow: [192.0.2.7]}"

func ruleFor(patterns, settings string) string {
	return "rules: [{when: {path: [" + patterns + "]}, " + settings + "}]"
}

func TestRestrictionWithAForeignPatternIsRefused(t *testing.T) {
	restrictions := []string{
		office, "access: {deny: [192.0.2.7]}", "access: {ask: {origin: other}}", "access: {signed: {secrets: [k]}}",
		`access: {users: {a: "{SHA}GpHWL3ymc5liWkNopqtdSjuqYHM="}}`, "methods: [GET]", "respond: {status: 403}",
	}
	for _, settings := range restrictions {
		wantVerdicts(t, [][2]string{
			{ruleFor(`/a, "/admin*"`, settings), `error: edge.yaml:3: hosts[0].rules[0].when.path[1]: ` +
				`"/admin*" stops at a slash, so it does not match "/admin/a": ` +
				`write "/admin**" to include all paths below, or "/admin*.*"`},
			{ruleFor(`"/admin/.*"`, settings),
				`error: write "/admin/.**" for all paths that begin with "/admin/.", or "/admin/*"`},
			{ruleFor(`"/admin**", "/admin*.*", "/admin/.**", /admin/*`, settings), ""},
		})
	}
	for _, pattern := range []string{
		"/admin/:path*", "/users/:id", "/admin/(.*)", "/admin(/.*)", "/admin/.+", "/admin/[...slug]", "/users/[id]",
		"/(a|b)/*", "/admin$", "^admin",
	} {
		wantVerdicts(t, [][2]string{
			{ruleFor(`"`+pattern+`"`, office), "error: is no wildcard: write /folder/*"},
			{ruleFor(`"`+pattern+`"`, "body_bytes: 1"), "warning: is no wildcard"},
		})
	}
	wantVerdicts(t, [][2]string{
		{`routes: [{path: "/users/:id", ` + office + `}]`, "error: hosts[0].routes[0].path"},
		{`routes: [{path: "/users/:id", body_bytes: 1}]`, "warning: is no wildcard"},
		{`redirects: [{path: "/users/:id", to: /a}]`, "warning: is no wildcard"},
		{`rules: [{when: {not: {path: ["/admin*"]}}, access: {public: true}}]`, "error: when.not.path[0]"},
		{`rules: [{when: {not: {path: ["/admin*"]}}, access: {deny: []}}]`, "error: when.not.path[0]"},
		{`rules: [{when: {not: {path: ["/admin*"]}}, ` + office + `}]`, ""},
		{ruleFor(`"/status*"`, `access: {allow: [0.0.0.0/0, "::/0"]}`), ""},
		{ruleFor(`"/health*"`, "respond: {text: ok}"), ""},
		{ruleFor(`"/cart*"`, "cache: {bypass: true}"), `warning: write "/cart**"`},
		{ruleFor(`"/search*"`, "access: {rates: [{requests: 1}]}"), `warning: write "/search**"`},
		{ruleFor(`"/old*", "/old*/*", "/login.php*", "backup*", "/wiki/Talk:Secret", "/odata/$metadata"`, office), ""},
		{`rules: [{when: {path: ["/~*"], not: {path: ["/~*/**"]}}, ` + office + `}]`, ""},
		{ruleFor("/help//", "body_bytes: 1"), "error: has a repeated slash"},
	})
}

func TestRestrictionThatCoversTooLittleIsRefused(t *testing.T) {
	wantVerdicts(t, [][2]string{
		{`routes: [{path: /admin/, ` + office + `}]`, `error: write "/admin/*" to include the paths below it`},
		{`routes: [{path: /admin/, ` + office + `}, {path: /admin/*}]`, ""},
		{`routes: [{path: /, ` + office + `}]`, `error: hosts[0].routes[0].path: "/" matches only the home page`},
		{`routes: [{path: /, ` + office + `}, {path: /*}]`, ""},
		{`routes: [{path: /, ` + office + `}, {path: /*, body_bytes: 1}]`, "error: route /* does not inherit"},
		{`routes: [{path: /a/, ` + office + `}, {path: /a/*, body_bytes: 1}]`, "error: route /a/* does not inherit"},
		{`routes: [{path: /a/, ` + office + `}, {path: /a/*, body_bytes: 1, access: {public: true}}]`, ""},
		{`routes: [{path: /a, ` + office + `}, {path: /a/*, body_bytes: 1}]`, "warning: below a restricted exact path"},
		{`routes: [{path: /a, ` + office + `}, {path: /a/*, body_bytes: 1, access: {public: true}}]`, ""},
		{`routes: [{path: /a, ` + office + `}], ` + ruleFor("/a/*", "body_bytes: 1"), "warning: below it by a route"},
		{`routes: [{path: /, ` + office + `}], ` + ruleFor("/*", "body_bytes: 1"), "error: only the home page"},
		{`routes: [{path: /, body_bytes: 1}, {path: /metrics, ` + office + `}]`, ""},
		{ruleFor("/", office), `error: hosts[0].rules[0].when.path[0]: "/" matches only the home page`},
		{ruleFor("/", office) + `, routes: [{path: /*}]`, ""},
		{ruleFor("/, /index.html", office), ""},
		{ruleFor("/", "respond: {status: 403}"), ""},
		{ruleFor("/admin/", office), `error: write "/admin/*" to include the paths below it, or list "/admin" too`},
		{ruleFor("/admin/", office), `error: (below a page that refuses clients, paths get 400)`},
		{ruleFor("/admin/, /admin", office), ""},
		{ruleFor("/admin/, /admin/*", office), ""},
		{ruleFor(`"/*/admin/"`, office), `error: write "/*/admin/*" to include the paths below it`},
		{ruleFor(`"/**/admin/"`, office), `error: write "/**/admin/*" to include the paths below it`},
		{ruleFor(`"/**/admin/", "/**/admin/*", "/**/", "/docs/*/"`, office), ""},
		{ruleFor("/admin/", "respond: {status: 403}"), `error: write "/admin/*" to include the paths below it`},
		{ruleFor("/admin/", "respond: {status: 401}"), `error: write "/admin/*" to include the paths below it`},
		{ruleFor("/backup/", "respond: {status: 404}"), `error: write "/backup/*" to include the paths below it`},
		{ruleFor("/.git/", "respond: {status: 404}"), `error: the paths below it get 400: write "/.git/*"`},
		{ruleFor("/.git/", "respond: {status: 403}"), `error: the paths below it get 400: write "/.git/*"`},
		{`routes: [{path: /.git/, ` + office + `}]`, `error: the paths below it get 400: write "/.git/*"`},
		{ruleFor(`"/**/.git/"`, "respond: {status: 404}"), `error: write "/**/.git/*" to include the paths below it`},
		{ruleFor("/gone/", "respond: {status: 410}"), ""},
		{`routes: [{path: /api/, methods: [GET]}]`, `error: write "/api/*"`},
		{ruleFor("/api/", "methods: [GET]"), `error: write "/api/*"`},
		{`methods: [GET], routes: [{path: /a/*, methods: [PUT]}], ` + ruleFor("/a/b/", "methods: [GET]"), `error: "/a/b/*"`},
		{`methods: [GET, HEAD], ` + ruleFor("/contact/", "methods: [GET, POST]"), ""},
		{`methods: [GET, PUT], routes: [{path: /api/, methods: [GET, POST]}]`, `error: write "/api/*"`},
		{`methods: [GET], routes: [{path: /a/*, methods: [PUT]}, {path: /a/b/, methods: [GET]}]`, `error: "/a/b/*"`},
		{`methods: [GET, HEAD], routes: [{path: /contact/, methods: [GET, POST]}]`, "warning: only this exact path"},
		{`access: {deny: [0.0.0.0, "::"]}`, `error: write 0.0.0.0/0 and "::/0"`},
		{`access: {deny: [0.0.0.0, 192.0.2.7]}`, "warning: write 0.0.0.0/0"},
		{`cache: {key: {headers: ["X-Tenant-*"]}}`, "error: list each header"},
		{`access: {allow: [0.0.0.0]}`, "warning: write 0.0.0.0/0"},
	})
}

func TestRuleForMethodsIsJudgedByWhatSurroundsIt(t *testing.T) {
	const (
		readOnly = `methods: [GET], `
		writes   = `{when: {path: [/api/*]}, methods: [GET, PUT]}`
		admin    = `{when: {path: [/api/admin/]}, methods: [GET]}`
		form     = `{when: {path: [/contact/]}, methods: [GET, POST]}`
		refused  = `error: write "/api/admin/*"`
	)
	wantVerdicts(t, [][2]string{
		{readOnly + `rules: [` + writes + `, ` + admin + `]`, refused},
		{readOnly + `rules: [{when: {clients: [192.0.2.7]}, methods: [GET, PUT]}, ` + admin + `]`, refused},
		{readOnly + `rules: [{when: {path: ["*.json"]}, methods: [GET, PUT]}, ` + admin + `]`, refused},
		{readOnly + `routes: [{path: /api/admin/a/*, methods: [PUT]}], rules: [` + admin + `]`, refused},
		{readOnly + `rules: [` + writes + `, ` + form + `]`, ""},
		{readOnly + `routes: [{path: /api/*, methods: [GET, PUT]}], rules: [` + form + `]`, ""},
		{readOnly + `rules: [{when: {not: {path: ["/admin*"]}}, methods: [GET, POST]}]`, `error: write "/admin**"`},
		{readOnly + `rules: [{when: {not: {path: [/admin/]}}, methods: [GET, POST]}]`, `error: write "/admin/*"`},
		{`rules: [{when: {not: {path: [/contact/]}}, methods: [GET]}]`, ""},
	})
}

func TestRestrictedContentUnderAnOpenPathIsRefused(t *testing.T) {
	const (
		members = `routes: [{path: /m/*, access: {ask: {origin: other}}, `
		moved   = members + `rewrite: {to: "/private/{1}"}}`
		exposed = "error: /m/example is restricted, but /private/example serves the same content publicly: " +
			"restrict that path too, or confirm it with the route {path: /private/*, access: {public: true}}"
		blocked = `rules: [{when: {path: [/b/*]}, respond: {status: 404}}]`
	)
	wantVerdicts(t, [][2]string{
		{moved + `]`, exposed},
		{`routes: [{path: /a/*, rewrite: {to: "/b/{1}"}}], ` + blocked, "warning: /a/example gets 400"},
		{`routes: [{path: /a/*, rewrite: {to: "/b/{1}"}, access: {public: true}}], ` + blocked, ""},
		{`rules: [{origin: published}, {when: {path: ["*.html"]}, respond: {status: 404}}]`, "warning: / gets 400"},
		{members + `origin: sub, rewrite: {strip_prefix: /m}}]`, exposed},
		{ruleFor("/m/*", office+`, rewrite: {to: "/private/{1}"}`), exposed},
		{members + `rewrite: {strip_prefix: /m}}]`, "error: the route {path: /*, access: {public: true}}"},
		{members + `rewrite: {strip_prefix: /m}}, {path: /*, access: {public: true}}]`, ""},
		{`routes: [{path: /private/a/*, access: {allow: []}}, {path: /a/*, origin: sub}]`, "error: but /a/example"},
		{`routes: [{path: /m/*, access: {allow: [0.0.0.0/0]}, rewrite: {strip_prefix: /m}}]`, ""},
		{moved + `, {path: /private/*, access: {public: true}}]`, ""},
		{moved + `, {path: /private/*, access: {allow: []}}]`, ""},
		{moved + `, {path: /private/*, access: {deny: [0.0.0.0/0, "::/0"]}}]`, ""},
		{moved + `], ` + ruleFor("/private/*", `access: {deny: [0.0.0.0/0, "::/0"]}`), ""},
		{moved + `, {path: /private/*, access: {deny: [0.0.0.0/0]}}]`, exposed},
		{moved + `, {path: /private/*, access: {deny: [0.0.0.0/8, "::/0"]}}]`, exposed},
		{moved + `], ` + ruleFor("/private/*", "access: {public: true}"), ""},
		{moved + `], ` + ruleFor("/private/*", "respond: {status: 404}"), ""},
		{members + `origin: other, rewrite: {strip_prefix: /m}}]`, ""},
		{members + `rewrite: {to: /index.html}}]`, ""},
		{members + `}, {path: /en/*, rewrite: {strip_prefix: /en}}]`, ""},
		{members + `}], rewrite: {add_prefix: /site}`, ""},
	})
}

func TestWarnsOfARestrictedFrontController(t *testing.T) {
	const php = "routes: [{path: /*, origin: php}], "
	wantVerdicts(t, [][2]string{
		{php + ruleFor(`"*.php"`, office), "warning: get 404 instead of /index.php from origins.php.try"},
		{php + ruleFor(`"*.php"`, "respond: {status: 404}"), ""},
		{php + ruleFor("/admin.php", office), ""},
		{php + office, ""},
	})
}

func TestWarnsOfARuleThatALaterOneReplaces(t *testing.T) {
	const specific, general = "{when: {path: [/api/v2/*]}, origin: other}", "{when: {path: [/api/*]}, origin: web}"
	wantVerdicts(t, [][2]string{
		{"rules: [" + specific + ", " + general + "]", "warning: rules[0]: its origin has no effect"},
		{"rules: [" + general + ", " + specific + "]", ""},
		{"rules: [" + specific + ", {when: {path: [/api/*], cookies: [a]}, origin: web}]", ""},
		{"rules: [" + specific + ", {when: {path: [/api/*]}, body_bytes: 1}]", ""},
		{"rules: [" + specific + ", {when: {query: [a]}, respond: {}}, " + general + "]", ""},
		{`request: {set: {X-Region: "{region}"}}`, "warning: {region} is not a known placeholder"},
	})
}

func TestPercentIsAShare(t *testing.T) {
	rule := func(when string) string { return "rules: [{when: " + when + ", origin: other}]" }
	wantVerdicts(t, [][2]string{
		{rule("{percent: 0}"), "error: when.percent: 0 is out of range: use 1 to 99; remove the rule"},
		{rule("{not: {percent: 100}}"), "error: when.not.percent: 100 is out of range"},
		{rule("{percent: 1}"), ""},
		{rule("{percent: 99}"), ""},
	})
}
