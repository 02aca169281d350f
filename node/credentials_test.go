package node

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
)

const (
	aliceHash       = "$2y$04$Kxl17VdsoobuaPVTdYymp.WndiNHdL7aIQogii8x/4psLROnKo9cu"
	bobHash         = "$apr1$Ml9UQAla$L9VAsv5VdUVdClcybolb21"
	aliceAuthHeader = " | Authorization: Basic YWxpY2U6c2VjcmV0" // alice:secret
	bobAuthHeader   = " | Authorization: Basic Ym9iOm90aGVy"     // bob:other
	wantCacheHit    = " | Cache-Status: *hit;*"
	wantCacheStored = " | Cache-Status: *stored*"
)

func TestPasswords(t *testing.T) {
	s := startRuleSite(t, `
origins: {web: {url: WEB}}
hosts:
  - names: [a.test]
    origin: web
    purge_from: [127.0.0.1]
    access: {users_file: DIR/users, realm: Staff}
    routes:
      - {path: /open/*, access: {public: true}}
      - {path: /bob/*, access: {users: {bob: "`+bobHash+`"}}}
      - {path: /limited/*, access: {deny: [192.0.2.9]}}
    rules:
      - {when: {clients: [192.0.2.7]}, access: {public: true}}
      - {when: {path: [/text]}, respond: {text: "secret{header.Authorization}\n"}}
      - {when: {path: ["*.css"]}, cache: {status_key: true}}`, "users=alice:"+aliceHash)
	s.expect("a.test",
		"GET /text | Authorization: Basic YWxpY2U6d3Jvbmc= > 401", "PURGE /text > 401",
		"GET /text"+aliceAuthHeader+" > 200 | saw secret", "GET /text"+aliceAuthHeader+" > 200 | saw secret",
		"GET /a"+aliceAuthHeader+" > 200 | unseen authorization"+wantCacheStored, "GET /a"+aliceAuthHeader+" > 200"+wantCacheHit,
		`GET /a > 401 | WWW-Authenticate: Basic realm="Staff"* | Cache-Control: no-store`, "HEAD /a > 401", "POST /a > 401",
		"GET /a | Authorization: Basic YWxpY2U6d3Jvbmc= > 401 | WWW-Authenticate: Basic*", "GET /a"+bobAuthHeader+" > 401",
		"GET /a | Connection: Upgrade | Upgrade: websocket > 401", "GET /a.css > 401", "GET /limited/a > 401",
		"GET /open/a"+bobAuthHeader+" > 200 | saw authorization: Basic Ym9iOm90aGVy", "GET /open/../a > 400",
		"POST /bob/a | Content-Length: 10"+bobAuthHeader+" > 200 | unseen authorization", "GET /bob/a"+aliceAuthHeader+" > 401",
		"GET /a | X-Forwarded-For: 192.0.2.7 > 200"+wantCacheHit,
		"PURGE /a | X-Forwarded-For: 192.0.2.8 > 403", "PURGE /a > 200", "GET /a"+aliceAuthHeader+" > 200"+wantCacheStored)

	s.writeFiles("users=# staff\nplain-password")
	if err := s.reload(t.Context()); err == nil || !strings.Contains(err.Error(), "users:2") || strings.Contains(err.Error(), "plain-password") {
		t.Errorf("reload with a broken file: %v", err)
	}
	s.writeFiles("users=alice:!" + aliceHash + "\ncarol:plain-password\nbob:" + bobHash)
	if err := s.reload(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.expect("a.test", "GET /a"+aliceAuthHeader+" > 401", "GET /a"+bobAuthHeader+" > 200")
	s.writeFiles("users=")
	if err := s.reload(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.expect("a.test", "GET /a"+aliceAuthHeader+" > 401", "GET /a > 401")
}

// startLoginService starts a forward authentication service that allows requests with the cookie
// "user". It redirects other requests and echoes them in the response body.
func startLoginService(t *testing.T) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header()["Set-Cookie"] = strings.Fields(r.Header.Get("X-Renew"))
		switch user, err := r.Cookie("user"); {
		case err != nil:
			w.Header().Set("Location", "/login")
			w.WriteHeader(http.StatusFound)
			fmt.Fprintln(w, r.Method, r.RequestURI, r.ContentLength)
			for name, values := range r.Header {
				fmt.Fprintf(w, "%s: %s\n", strings.ToLower(name), strings.Join(values, ", "))
			}
		case user.Value == "crash":
			panic(http.ErrAbortHandler)
		case user.Value != "guest":
			w.Header().Set("Remote-User", user.Value)
			w.Header().Set("X-Forwarded-Plan", "gold")
		}
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func TestForwardAuth(t *testing.T) {
	s := startRuleSite(t, `
origins: {web: {url: WEB}, api: {url: API}, auth: {url: `+startLoginService(t)+`}}
hosts:
  - names: [personal.test]
    origin: web
    access: {ask: {origin: auth, path: "/verify?a=1", copy: [Remote-User, X-Forwarded-Plan]}}
    fallback: {origin: api}
    response: {set: {Cache-Control: max-age=999}}
    rules: [{when: {path: [/me]}, respond: {text: "{header.Remote-User}\n"}}]
  - names: [keyed.test]
    origin: web
    cache: {key: {headers: [Remote-User]}}
    rules:
      - {when: {cookies: [user]}, access: {ask: {origin: auth, copy: [Remote-User]}}}
      - {when: {headers: [Remote-User]}, origin: api}`)
	s.expect("personal.test",
		"POST /a?b | Content-Length: 9 | X-Forwarded-Uri: /open | X-Original-URI: /open | X_Forwarded_Uri: /open | Remote-User: root | If-None-Match: * > 302"+
			" | Location: /login | Cache-Control: no-store | saw GET /verify?a=1 0 | saw x-forwarded-method: POST | saw x-forwarded-uri: /a?b"+
			" | saw x-original-uri: /a?b | saw x-original-url: http://personal.test/a?b | unseen remote-user | unseen x_ | unseen if-none-match",
		"GET /a | Cookie: user=ann | Remote-User: root > 200 | saw remote-user: ann | saw x-forwarded-plan: gold | Cache-Status: *bypass*",
		"GET /a | Cookie: user=guest | Remote-User: root | Remote_User: root"+sayPublic+
			" > 200 | unseen remote"+wantCacheStored,
		"GET /a | Cookie: user=guest > 200"+wantCacheHit, "GET /a > 302", "HEAD /a > 302",
		"GET /a | Cookie: user=bob | Connection: Remote-User > 200 | saw remote-user: bob",
		"POST /b | Cookie: user=ann | Content-Length: 9 > 200 | saw content-length: 9",
		"GET /me > 302", "GET /me | Cookie: user=ann > 200 | saw ann",
		"GET /open/%2e%2e/a | Cookie: user=ann > 400", "GET /a | Cookie: user=crash > 502 | !X-Origin")
	s.expect("keyed.test",
		"GET /a | Cookie: user=ann"+sayPublic+" > 200"+wantCacheStored,
		"GET /a | Cookie: user=bob"+sayPublic+" > 200 | saw remote-user: bob"+wantCacheStored,
		"GET /a | Cookie: user=ann > 200 | saw remote-user: ann"+wantCacheHit,
		"GET /a | Remote-User: ann > 200 | X-Origin: web | unseen remote-user")
}

func TestLoginServiceRenewsSessions(t *testing.T) {
	s := startRuleSite(t, `
origins: {web: {url: WEB}, auth: {url: `+startLoginService(t)+`}}
hosts:
  - names: [a.test]
    origin: web
    access: {ask: {origin: auth}}
    routes: [{path: /removed, response: {remove: [Set-Cookie]}}, {path: /stripped, cache: {strip_set_cookie: true}}]
    rules: [{when: {path: [/text]}, respond: {text: a}}]`)
	const renew = " | Cookie: user=guest | X-Renew: "
	s.expect("a.test",
		"GET /a"+renew+"a=1 b=2"+sayPublic+
			" > 200 | Set-Cookie: a=1, b=2 | Cache-Control: private, max-age=60"+wantCacheStored,
		"GET /a"+renew+"a=3 > 200 | Set-Cookie: a=3 | Cache-Control: private, max-age=60"+wantCacheHit,
		"GET /a | Cookie: user=guest > 200 | !Set-Cookie | Cache-Control: private, max-age=60"+wantCacheHit,
		"GET /a"+renew+"a=4 | If-None-Match: * > 304 | Set-Cookie: a=4",
		"POST /logout"+renew+"a=5 | Say: Set-Cookie: a=gone > 200 | Set-Cookie: a=5, a=gone",
		"GET /error"+renew+"a=6 | Say: :status: 500 > 500 | Set-Cookie: a=6",
		"GET /text"+renew+"a=7 > 200 | Set-Cookie: a=7", "GET /stripped"+renew+"a=8 > 200 | Set-Cookie: a=8",
		"GET /removed"+renew+"a=9 > 200 | !Set-Cookie",
		"GET /a | X-Forwarded-For: 192.0.2.7 | X-Real-IP: 10.0.0.1 | X_Real_IP: 10.0.0.1 | X.Original.URI: /open > 302"+
			" | saw x-real-ip: 192.0.2.7 | unseen x_ | unseen x.")
}

// The signatures were made with openssl.
func TestSignedURLs(t *testing.T) {
	s := startRuleSite(t, `
origins: {web: {url: WEB}}
hosts:
  - {names: ["*.example.com"], origin: web, access: {signed: {secret_file: DIR/secrets}}}
  - names: [nginx.test]
    origin: web
    access: {signed: {secrets: [secret], text: "{expires}{path}{client} {secret}", hash: md5, signature: query.md5}}`,
		"secrets=\ufeffnewer\r\nsecret\r\n")
	const sig = "expires=4102444800&sig=a14f6aba6887fac5779ee6d7987aaec87fd7c8c5bdfa4ef8823552a23fb9ab19"
	s.expect("www.example.com",
		"GET /a.zip?v=1&"+sig+" > 200 | saw GET /a.zip?v=1"+wantCacheStored, "GET /a.zip?"+sig+"&v=1 > 200"+wantCacheHit,
		"GET /a.zip?v=1 > 403", "GET /a.zip?v=2&"+sig+" > 403", "GET /b.zip?v=1&"+sig+" > 403",
		"GET /a.zip?v=1&expires=4102444801&"+sig+" > 403", "GET /a.zip?v=1&expires=1000000000&sig=99e922020c3a29bc2304784f69856e9a69ce4d79b36337708fe8ecd2f82c4ce0 > 410")
	s.expect("other.example.com", "GET /a.zip?v=1&"+sig+" > 403")
	const link = "GET /a%20b.zip?md5=yP8XrTcU1I3OqTmhfurdaQ&expires=4102444800"
	s.expect("nginx.test", link+" > 200 | saw GET /a%20b.zip", link+" | X-Forwarded-For: 192.0.2.7 > 403")
}

// The links were made by botocore 1.29.27's CloudFrontSigner.
func TestCloudFrontLinks(t *testing.T) {
	links, err := os.ReadFile("testdata/cloudfront-links.txt")
	if err != nil {
		t.Fatal(err)
	}
	signed := strings.NewReplacer(strings.Fields(string(links))...)
	s := startRuleSite(t, `
origins: {web: {url: WEB}}
hosts: [{names: ["*"], origin: web, access: {signed: {cloudfront_keys: {K1: testdata/cloudfront.pub}}}}]`)
	for _, line := range []string{
		"GET /a%20b?CANNED > 200 | saw GET /a%20b?v=1", "GET /a%20b?CANNED > 200" + wantCacheHit, "GET /a%20b?v=1 > 403",
		"GET /b?CANNED > 403", "GET /a%20b?CANNED&w=1 > 403", "GET /a%20b?CANNED2 > 403", "GET /a?EXPIRED > 410",
		"GET /a?NEWHASH&Hash-Algorithm=SHA256 > 200 | saw GET /a", "GET /a?NEWHASH > 403", "GET /a?NEWHASH&Hash-Algorithm=MD5 > 403",
		"GET /v/1/a.ts?b=1&FOLDER > 200 | saw GET /v/1/a.ts?b=1", "GET /v/a?FOLDER | X-Forwarded-For: 192.0.2.7 > 403",
		"GET /w/a?FOLDER > 403", "GET /v/%2e%2e/w?FOLDER > 403", "GET /w/://a.test/v/?FOLDER > 403",
		"GET /a/b.jpg?IMAGES > 200", "GET /secret?.jpg&IMAGES > 403", "GET /a?EARLY > 403", "GET /a?LATE > 410",
	} {
		s.expect("a.test", signed.Replace(line))
	}
	s.expect("b.test", signed.Replace("GET /v/a?FOLDER > 403"), signed.Replace("GET /a%20b?CANNED > 403"))
	policy, _, _ := strings.Cut(signed.Replace("FOLDER"), "&")
	_, otherSignature, _ := strings.Cut(signed.Replace("IMAGES"), "&")
	s.expect("a.test", "GET /v/a?"+policy+"&"+otherSignature+" > 403")
}
