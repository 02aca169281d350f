package node

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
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
		"POST /page | X-HTTP-Method-Override: PUT | Say: Content-Location: /page > 200",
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
	const deleting = "POST /post | X-HTTP-Method-Override: DELETE > "
	for host, status := range map[string]string{
		"methods.test": "405", "key.test": "405", "rule.test": "400", "redirect.test": "400", "password.test": "400",
	} {
		s.expect(host, deleting+status)
	}
	for _, host := range []string{"password.test", "ask.test"} {
		s.expect(host, "POST /post | X-HTTP-Method-Override: PUT > 200"+lostOverride)
	}
	s.expect("methods.test", "POST /post | X-HTTP-Method: PUT > 200 | saw x-http-method: PUT",
		"POST /post | X-HTTP-Method: PATCH > 200"+lostOverride,
		"POST /post | X-HTTP-Method: PUT | X-HTTP-Method-Override: DELETE > 200"+lostOverride)
	s.expect("key.test", "POST /post | X-HTTP-Method-Override: PUT > 200 | saw x-http-method-override: PUT")

	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte("POST /post 4000000000"))
	link := "/post?expires=4000000000&sig=" + base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
	s.expect("signed.test", "POST "+link+" | X-HTTP-Method-Override: DELETE > 403",
		"POST "+link+" | X-HTTP-Method-Override: PUT > 200"+lostOverride)
}

// The login service renews the session with each answer, and lets only the session "admin" delete.
func TestOverriddenDeleteIsCheckedAsBothMethods(t *testing.T) {
	login := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		session, method := r.Header.Get("Cookie"), r.Header.Get("X-Forwarded-Method")
		switch {
		case r.Header.Get("X-HTTP-Method-Override") != "":
			w.WriteHeader(http.StatusTeapot)
		case method == http.MethodPost && session != "":
			w.Header().Set("Set-Cookie", strings.TrimPrefix(session, "a=1; ")+"2; Path=/")
		case method != http.MethodDelete || session != "a=1; s=admin2":
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer login.Close()
	s := startRuleSite(t, `origins: {web: {url: "WEB"}, auth: {url: "`+login.URL+`"}}
hosts:
  - {names: [ask.test], origin: web, access: {ask: {origin: auth}}}
  - names: [rates.test]
    origin: web
    access: {rates: [{requests: 2, per: 1h}]}
    rules: [{when: {methods: [POST]}, body_bytes: 1MiB}]
  - {names: [origin.test], origin: web, rules: [{when: {methods: [POST]}, request: {set: {X-Key: secret}}}]}
  - {names: [allow.test], origin: web, rules: [{when: {methods: [DELETE]}, access: {allow: [192.0.2.7]}}]}`)
	const deleting = "POST /post | X-HTTP-Method-Override: DELETE"
	s.expect("ask.test", deleting+" | Cookie: a=1; s=admin > 200 | Set-Cookie: s=admin2; Path=/"+sawOverride,
		deleting+" | Cookie: a=1; s=author > 403", deleting+" > 403")
	s.expect("rates.test", overriddenPOST+sawOverride, overriddenPOST+sawOverride, deleting+" > 429")
	s.expect("origin.test", deleting+" > 400")
	s.expect("allow.test", deleting+" > 403", deleting+" | X-Forwarded-For: 192.0.2.7 > 200"+sawOverride)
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
	matched, err := s.routes.match("a.test", "/post")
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
