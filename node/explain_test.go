package node

import (
	"strings"
	"testing"

	"edgecdn/admin/view"
)

func TestExplainNamesARedirectLoop(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: "WEB"}}
hosts: [{names: [a.test], origin: web, routes: [{path: /bypassed, cache: {bypass: true}}]}]`)
	const (
		https    = " | X-Forwarded-For: 192.0.2.7 | X-Forwarded-Proto: https"
		stored   = " | X-Say: :status: 301; Location: "
		unstored = " | X-Say: :status: 301; Cache-Control: ; Location: "
	)
	expectLoop := func(url string, want bool) {
		t.Helper()
		e := s.explain(view.ExplainQuery{URL: url, Method: "GET"})
		if strings.Contains(e.Why, "redirect loop") != want || (e.Note == view.RedirectLoopNote) != want {
			t.Errorf("%s: got the reason %q and the note %q, want a loop in both: %t", url, e.Why, e.Note, want)
		}
	}
	for _, path := range []string{"/page", "/page?a=1", "/bypassed"} {
		for range 2 { // the second request finds a hit-for-miss mark
			s.expect("a.test", "GET "+path+unstored+"http://a.test"+path+" > 301")
			expectLoop("http://a.test"+path, true)
		}
		s.expect("a.test", "GET "+path+" | X-Say: Cache-Control: > 200")
		expectLoop("http://a.test"+path, false)
	}

	s.expect("a.test", "HEAD /head"+unstored+"/head > 301")
	expectLoop("http://a.test/head", true)

	s.expect("a.test", "GET /stored"+stored+"/stored > 301", "GET /stored > 301"+wantCacheHit)
	expectLoop("http://a.test/stored", true)

	s.expect("a.test", "GET /moved"+unstored+"/moved/ > 301", "GET /moved-for-good"+stored+"/new > 301")
	expectLoop("http://a.test/moved", false)
	expectLoop("http://a.test/moved-for-good", false)

	// The origin redirects to HTTPS, which is right for one scheme and a loop for the other.
	s.expect("a.test",
		"GET /secure"+https+unstored+"https://a.test/secure > 301",
		"GET /secure"+stored+"https://a.test/secure > 301")
	expectLoop("https://a.test/secure", true)
	expectLoop("http://a.test/secure", false)
}
