package node

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unicode/utf8"

	"edgecdn/origin/s3test"
)

// fakeBucket is an S3 server that requires signed requests. Each object's content is its key.
type fakeBucket struct {
	originYAML string // YAML for an origin that uses this bucket
	keyRevoked atomic.Bool
}

func startFakeBucket(t *testing.T, keys ...string) *fakeBucket {
	b := new(fakeBucket)
	account := s3test.Account{Key: "AKIA", Secret: "secret", Region: "eu-west-1"}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fail := func(status int, code string) {
			http.Error(w, "<Error><Code>"+code+"</Code>\n"+r.URL.Path+"</Error>", status)
		}
		if origin := r.Header.Get("Origin"); origin != "" {
			w.Header().Set("Access-Control-Allow-Origin", origin)
		}
		switch key, signed := strings.TrimPrefix(r.URL.Path, "/bucket/"), r.Header.Get("Authorization") != ""; {
		case !signed && key == "/live":
		case !signed:
			fail(403, "AccessDenied")
		case account.Refuses(w, r):
		case b.keyRevoked.Load():
			fail(403, "InvalidAccessKeyId")
		case !utf8.ValidString(key): // as MinIO does
			fail(403, "SignatureDoesNotMatch")
		case key == r.URL.Path:
			fail(404, "NoSuchBucket")
		case !slices.Contains(keys, key):
			fail(404, "NoSuchKey")
		default:
			w.Header().Set("ETag", `"1"`)
			w.Header().Set("Cache-Control", "max-age=1")
			w.Header().Set("Age", "5") // immediately stale
			http.ServeContent(w, r, key, time.Time{}, strings.NewReader(key+"\n"))
		}
	}))
	t.Cleanup(s.Close)
	b.originYAML = "url: " + s.URL + "/bucket, s3: {region: eu-west-1, key: AKIA, secret_file: DIR/secret}"
	return b
}

func TestRevokedBucketKeyIsAnOriginFailure(t *testing.T) {
	b := startFakeBucket(t, "a")
	s := startRuleSite(t, `
origins: {b: {`+b.originYAML+`}, web: {url: WEB}}
hosts:
  - {names: [a.test], origin: b, cache: {stale_if_error: 1h}}
  - {names: [bypass.test], origin: b, cache: {bypass: true}}
  - {names: [backup.test], origin: b, fallback: {origins: [web]}}`, "secret")
	reported := func(want bool) {
		t.Helper()
		if all := fmt.Sprint(s.problems()); strings.Contains(all, "InvalidAccessKeyId: check s3.key") != want {
			t.Errorf("problems: %s", all)
		}
	}
	s.expect("a.test", "GET /a > 200", "GET /b > 404 | saw 404 Not Found: NoSuchKey | unseen /bucket | Vary: *Origin*",
		"GET /b | Origin: https://app.test > 404 | Access-Control-Allow-Origin: https://app.test")
	reported(false)
	b.keyRevoked.Store(true)
	s.expect("a.test", "GET /a > 200 | saw a", "GET /c > 502 | Proxy-Status: *proxy_configuration_error")
	s.expect("bypass.test", "HEAD /a > 502")
	s.expect("backup.test", "GET /a > 200 | X-Origin: web")
	reported(true)
	b.keyRevoked.Store(false)
	s.expect("bypass.test", "HEAD /a > 200")
	reported(false)
}

func TestOnlyTheOperatorCausesBucketProblems(t *testing.T) {
	b := startFakeBucket(t)
	at := func(path string) string { return strings.Replace(b.originYAML, "/bucket", path, 1) }
	s := startRuleSite(t, `
origins: {b: {`+b.originYAML+`}, root: {`+at("")+`}, typo: {`+at("/typo")+`}}
hosts: [{names: [a.test], origin: b, routes: [{path: /any/*, origin: root}, {path: /typo, origin: typo}]}]`, "secret")
	s.expect("a.test", "GET /m%FCller.jpg > 404", "GET /any/a > 404", "GET /typo > 502")
	if all := fmt.Sprint(s.problems()); strings.Count(all, "origin NAME: the bucket rejects") != 1 || !strings.Contains(all, "NoSuchBucket") {
		t.Errorf("problems: %s", all)
	}
}

func TestBucketHealthChecks(t *testing.T) {
	b := startFakeBucket(t, "ok")
	checks := map[string]string{"object": "path: /ok", "full": "path: /bucket/ok", "anonymous": "path: /live", "denied": "statuses: [403]", "missing": "path: /no"}
	yaml := "hosts: [{names: [a.test], origin: object}]\norigins:"
	for name, check := range checks {
		yaml += fmt.Sprintf("\n  %s: {%s, health: {type: http, interval: 1m, timeout: 30s, %s}}", name, b.originYAML, check)
	}
	for name, p := range startRuleSite(t, yaml, "secret").origin.Pools() {
		for deadline := time.Now().Add(time.Minute); !p.State().Endpoints[0].Probed; <-time.After(5 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("%s is not checked", name)
			}
		}
		if got := p.State().Endpoints[0].ProbeError; got != map[string]string{"missing": "status 404"}[name] {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestBucketReadsPlusAsSpace(t *testing.T) {
	b := startFakeBucket(t, "a b", "c++", "x y", "x+y", "staff only/a", "d/top secret.pdf")
	startRuleSite(t, `
origins: {b: {`+b.originYAML+`}}
hosts:
  - names: [a.test]
    origin: b
    routes: [{path: /staff%20only/*, access: {allow: []}}]
    rules: [{when: {path: ["top%20secret*"]}, access: {allow: []}}]`, "secret").expect("a.test",
		"GET /a+b > 200 | saw a b", "GET /c++ > 200 | saw c++", "GET /x+y > 200 | saw x+y", "GET /a%2Bb > 404", "GET /+ > 404",
		"GET /staff%20only/a > 403", "GET /staff+only/a > 400", "GET /d/top%20secret.pdf > 403", "GET /d/top+secret.pdf > 400")
}
