package node

import (
	"strings"
	"testing"
	"time"

	"edgecdn/request/message"
	"edgecdn/server/gate"
	"edgecdn/server/wiretest"
)

func TestPasswordIsRemovedOnPublicPaths(t *testing.T) {
	s := startRuleSite(t, `
origins: {web: {url: WEB}}
hosts:
  - names: [a.test]
    origin: web
    access: {users: {alice: "`+aliceHash+`"}}
    routes:
      - {path: /open/*, access: {public: true}}
      - {path: /bob/*, access: {users: {bob: "`+bobHash+`"}}}
  - {names: [b.test], origin: web}`)
	const otherPassword = "GET /open/c | Authorization: Basic YWxpY2U6d3Jvbmc= > 200 | saw authorization: Basic YWxpY2U6d3Jvbmc="
	s.expect("a.test", otherPassword, otherPassword,
		// The user has logged in at another node, or before a reload.
		"GET /open/a"+aliceAuthHeader+" > 200 | unseen authorization"+wantCacheStored, "GET /open/a"+aliceAuthHeader+" > 200"+wantCacheHit,
		"POST /open/a"+aliceAuthHeader+" > 200 | unseen authorization",
		"GET /bob"+bobAuthHeader+" > 200", "GET /open/b"+bobAuthHeader+" > 200 | unseen authorization",
		"GET /open/d | Authorization: Bearer x > 200 | saw authorization: Bearer x")
	s.expect("b.test", "GET /a"+aliceAuthHeader+" > 200 | saw authorization: Basic YWxpY2U6c2VjcmV0")
}

func TestSignaturesAreMaskedInLogs(t *testing.T) {
	s := startRuleSite(t, `
origins: {web: {url: WEB}}
hosts:
  - names: [a.test]
    origin: web
    redirects: [{path: /moved, to: "https://{host}{target}"}]
    routes: [{path: /files/*, methods: [POST], access: {signed: {secrets: [k]}}}]
    rules: [{when: {path: [/aws]}, access: {signed: {cloudfront_keys: {K1: testdata/cloudfront.pub}}}}]
  - {names: [c.test], origin: web, access: {signed: {secrets: [k], signature: path}}}
  - {names: [b.test], origin: web}`)
	var logged string
	hooks := gate.Hooks{Match: s.routes.match, Access: s.access.Check, Credentials: s.access, Secrets: s.routes.secrets, Lookup: s.cache.Lookup, Handler: s.cache}
	hooks.Observe = func(x *gate.Exchange, _ time.Time, _ time.Duration) {
		logged = x.LoggedTarget() + " " + x.LoggedReferer()
	}
	listener := &gate.Listener{Gate: wiretest.Gate(t, hooks, gate.Limits{}, t.Output()), Scheme: "http"}
	for _, c := range []struct {
		host, target, referer string
		headerBytes           int
	}{
		{"a.test", "/moved?expires=1&sig=SECRET&a=b", "", 0},
		{"a.test", "/files/a?sig=SECRET&%73ig=SECRET&amp;sig=SECRET?SIG=SECRET&design=1", "", 0},
		{"a.test", "/x/../files/a?sig=SECRET", "", 0},
		{"A.test:80", "/files/a?sig=SECRET", "", 1 << 30},
		{"a.test", "/aws?Signature=SECRET", "/files/a?sig=SECRET", 0},
		{"c.test", "/t/4000000000/1/SECRET/a/b", "https://c.test/t/4000000000/1/SECRET/a/", 1 << 30},
		{"c.test", "//T/4000000000//1/SECRET?a", "https://other.test/?src=%2Ft%2f4000000000%2F1%2FSECRET%2Fa", 0},
		{"a.test", "/2026/12/play?sig=SECRET&src=https://c.test/t/4000000000/1/SECRET/a/b", "", 0},
		{"c.test", "/a/b?_HLS_msn=7&CMCD=SECRET", "", 0},
		{"b.test", "/?sig=SECRET", "https://a.test:8443/files/a?sig=SECRET", 0},
		{"b.test", "/view?file=https%3A%2F%2Fa.test%2Ffiles%2Fa%3Fsig%3DSECRET", "https://other.test/?to=/a%253Fsig%3DSECRET", 0},
		{"b.test", "/https%3A%2F%2Fa.test%2Ffiles%2Fa%3Fsig%3DSECRET", "/%2Ft%2F4000000000%2F1%2FSECRET%2Fa", 0},
		{"b.test", "/in?to=https%3A%2F%2FSECRET%40a.test", "https://other.test/?to=ftp%253A%252F%252FSECRET%2540a.test", 0},
		{"b.test", "http://SECRET@a.test/files/a?sig=SECRET", "https://SECRET@c.test/t/4000000000/1/SECRET/a/", 0},
		{"SECRET@a.test", "/files/a?sig=SECRET", "https://SECRET@a.test/files/a?sig=SECRET", 0},
	} {
		x := listener.Begin(message.HTTP1)
		x.Request.Method, x.Request.Authority, x.Request.Target, x.HeaderBytes = "GET", c.host, c.target, c.headerBytes
		x.Request.Fields = append(x.Request.Fields, message.Field{Name: "referer", Value: c.referer})
		x.Decide()
		x.End()
		if want := strings.ReplaceAll(c.target+" "+c.referer, "SECRET", "***"); logged != want {
			t.Errorf("logged %q, want %q", logged, want)
		}
	}
}
