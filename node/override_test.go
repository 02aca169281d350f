package node

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"edgecdn/request/route"
)

const (
	overriddenPOST = "POST /post | X-HTTP-Method-Override: DELETE > 200"
	sawOverride    = " | saw x-http-method-override: DELETE"
	lostOverride   = " | unseen x-http-method"
)

func TestMethodOverrideReachesTheOriginWithAPOST(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: "WEB"}}`+"\nhosts: [{names: [a.test], origin: web}]")
	s.expect("a.test", overriddenPOST+sawOverride,
		"POST /post | X-HTTP-Method: put | X-Method-Override: PUT > 200 | saw x-http-method: put | saw x-method-override: PUT",
		"POST /post | X-HTTP-Method-Override: DELETE | X-HTTP-Method: TRACE > 200"+lostOverride,
		"POST /post | X-HTTP-Method-Override: DELETE | X-HTTP-Method: PUT > 200"+lostOverride,
		"POST /post | X-HTTP-Method-Override: GET, DELETE > 200"+lostOverride,
		"POST /post | X_HTTP_Method_Override: DELETE | X-HTTP-Method: PUT > 200 | unseen x_http",
		"PUT /post | X-HTTP-Method-Override: DELETE > 200"+lostOverride,
		"GET /post | X-HTTP-Method-Override: DELETE > 200"+lostOverride,
		"POST /page | X-HTTP-Method-Override: PUT | X-Say: Content-Location: /page > 200",
		"GET /page > 200 | saw GET /page")
	for _, example := range []string{"wordpress", "wordpress-remote"} {
		startRemoteExample(t, example).expect("www.example.com",
			"POST /wp-json/wp/v2/posts/1 | Cookie: wordpress_logged_in_1=a | X-HTTP-Method-Override: DELETE > 200"+sawOverride)
	}
}

func TestMethodOverrideEvadesNothing(t *testing.T) {
	const secret = "0123456789abcdef0123456789abcdef"
	s := startRuleSite(t, `origins: {web: {url: "WEB"}, auth: {url: "API"}}
hosts:
  - {names: [methods.test], origin: web, methods: [GET, POST, PUT]}
  - {names: [rule.test], origin: web, rules: [{when: {methods: [DELETE]}, respond: {status: 403}}]}
  - {names: [redirect.test], origin: web, redirects: [{when: {methods: [DELETE]}, to: "https://admin.test/"}]}
  - names: [password.test]
    origin: web
    access: {users: {ann: "{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M="}}
    rules: [{when: {methods: [POST]}, access: {public: true}}]
  - {names: [ask.test], origin: web, access: {ask: {origin: auth}}}
  - names: [signed.test]
    origin: web
    access: {signed: {secrets: [`+secret+`], text: "{method} {path} {expires}"}}
  - {names: [key.test], origin: web, methods: [GET, POST], cache: {key: {headers: [X-HTTP-Method-Override]}}}`)
	for _, host := range []string{"methods.test", "rule.test", "redirect.test", "password.test", "ask.test"} {
		s.expect(host, overriddenPOST+lostOverride)
	}
	s.expect("methods.test", "POST /post | X-HTTP-Method: PUT > 200 | saw x-http-method: PUT",
		"POST /post | X-HTTP-Method: PUT | X-HTTP-Method-Override: DELETE > 200"+lostOverride)
	s.expect("key.test", overriddenPOST+sawOverride)

	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte("POST /post 4000000000"))
	link := "/post?expires=4000000000&sig=" + base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
	s.expect("signed.test", "POST "+link+" | X-HTTP-Method-Override: DELETE > 200"+lostOverride)
}

func TestMethodOverrideSurvivesManyCombinationsOfRules(t *testing.T) {
	const rules = 11 // a host caches half of their combinations
	text := `origins: {web: {url: "WEB"}}
hosts:
  - names: [a.test]
    origin: web
    rules:
`
	for i := range rules {
		text += fmt.Sprintf("      - {when: {query: [p%d]}, response: {set: {X-Rule: r%[1]d}}}\n", i)
	}
	s := startRuleSite(t, text+"      - {when: {methods: [PUT]}, respond: {status: 403}}")
	matched, err := s.matchRoute("a.test", "/post")
	if err != nil {
		t.Fatal(err)
	}
	var query string
	for combination := range 1 << rules {
		var names []string
		for i := range rules {
			if combination&(1<<i) != 0 {
				names = append(names, fmt.Sprintf("p%d=1", i))
			}
		}
		query = strings.Join(names, "&")
		if _, err := matched.Apply(&route.Request{Method: http.MethodGet, Target: "/post?" + query}); err != nil {
			t.Fatal(err)
		}
	}
	s.expect("a.test", "POST /post?"+query+" | X-HTTP-Method-Override: DELETE > 200 | X-Rule: r10"+sawOverride,
		"POST /post?"+query+" | X-HTTP-Method-Override: PUT > 200"+lostOverride)
}
