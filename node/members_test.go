package node

import (
	"strings"
	"testing"
)

// sayPublic lets edge store the response to a request with cookies.
const sayPublic = " | Say: Cache-Control: public, max-age=60"

// A change that keeps members out of the cache drops what was fetched with credentials, and nothing else does.
func TestCorrectionDropsMembersCopies(t *testing.T) {
	const bypass = ", cache: {bypass: true}}]"
	for _, c := range []struct{ before, after, dropped string }{
		{"", "cache: {key: {only: true}}", "member"},
		{"", "request: {remove: [Cookie]}", "member"},
		{`cache: {key: {cookies: ["!*"]}}`, "", "member"},
		{"", "routes: [{path: /member, cache: {key: {only: true}}}]", "member"},
		{"", "rules: [{when: {path: [/member]}, cache: {key: {only: true}}}]", "member"},
		{"", "rules: [{when: {cookies: [session]}" + bypass, "member"},
		{"", "rules: [{when: {headers: [X-API-Key]}" + bypass, "member"},
		{"", "rules: [{when: {headers: [Authorization]}" + bypass, "member guest"},
		{"", "routes: [{path: /other/*, cache: {key: {only: true}}}]", ""},
		{"routes: [{path: /other/*, cache: {key: {only: true}}}]", "", ""},
		{"", "rules: [{when: {path: [/other]}" + bypass, ""},
		{"rules: [{when: {cookies: [admin]}" + bypass, "", ""},
		{"", "cache: {freshness: [{lifetime: 1s}]}", ""},
	} {
		t.Run(c.before+" to "+c.after, func(t *testing.T) {
			const host = "{names: [a.test], origin: web, "
			s := startRuleSite(t, `origins: {web: {url: "WEB"}}`+"\nhosts: ["+host+c.before+"}]")
			s.expect("a.test", "GET /member | Cookie: session=ann"+sayPublic+" > 200", "GET /guest > 200")
			s.edit(host+c.before, host+c.after)
			for _, name := range []string{"member", "guest"} {
				want := "*hit*"
				if strings.Contains(c.dropped, name) {
					want = "*fwd=uri-miss*"
				}
				s.expect("a.test", "GET /"+name+" > 200 | Cache-Status: "+want)
			}
		})
	}
}

func TestGuardedResponsesArePrivate(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: "WEB"}}
hosts:
  - names: [a.test]
    origin: web
    routes:
      - {path: /staff/*, access: &staff {users: {ann: "{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="}}}
      - {path: /pulled, access: *staff, response: {set: {CDN-Cache-Control: max-age=5}}}
      - {path: /office, access: {allow: [192.0.2.0/24, 127.0.0.1]}}
      - {path: /blocked, access: {deny: [198.51.100.1]}}
    rules:
      - {when: {path: [/staff/lobby]}, access: {public: true}}
      - {when: {path: [/staff/desk], clients: [192.0.2.0/24]}, access: {public: true}}`)
	const (
		login   = " | Authorization: Basic YW5uOnNlY3JldA=="
		office  = " | X-Forwarded-For: 192.0.2.1"
		says    = " | Say: Cache-Control: public, max-age=60, s-maxage=90; CDN-Cache-Control: max-age=90 > 200"
		private = " | Cache-Control: private, max-age=60 | !CDN-Cache-Control"
		public  = " | Cache-Control: public, max-age=60, s-maxage=90 | CDN-Cache-Control: max-age=90"
	)
	s.expect("a.test",
		"GET /staff/a"+login+says+private,
		"GET /staff/a"+login+says+private+" | Cache-Status: *hit*",
		"HEAD /staff/a"+login+says+private,
		"POST /staff/b"+login+says+public,
		"GET /staff/c"+login+" | Say: Cache-Control: no-store > 200 | Cache-Control: no-store",
		"GET /staff/d"+login+" | Say: Cache-Control: > 200 | Cache-Control: private",
		"GET /staff/lobby"+says+public,
		"GET /staff/desk"+office+says+private,
		"GET /pulled"+login+says+" | Cache-Control: private, max-age=60 | CDN-Cache-Control: max-age=5",
		"GET /office"+office+says+private,
		"GET /blocked"+office+says+public,
		"GET /open"+says+public)
}
