package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"edgecdn/admin/view"
	"edgecdn/internal/reason"
	"edgecdn/purge"
)

func TestExplainNamesTheRemedy(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: "WEB"}}
hosts: [{names: [a.test], origin: web}]`)
	for i, c := range []struct {
		path, headers string
		want          reason.Reason
	}{
		{"/private", "Say: Cache-Control: private", reason.Private},
		{"/no-store", "Say: Cache-Control: no-store", reason.NoStore},
		{"/no-cache", `Say: Cache-Control: no-cache; ETag: "1"`, reason.NoCache},
		{"/cookie", "Say: Set-Cookie: a=1", reason.SetCookie},
		{"/vary", "Say: Vary: *", reason.VaryStar},
		{"/login", "Authorization: Bearer x | Say: Cache-Control: max-age=60", reason.Authorization},
		{"/hit", "Say: Cache-Control: max-age=60", reason.None},
	} {
		request := "GET " + c.path + " | " + c.headers + " > 200"
		s.expect("a.test", request, request)
		s.awaitRecorded(2 * (i + 1))
		e := s.explainer().Explain(view.ExplainQuery{URL: "http://a.test" + c.path})
		if e.Reason != c.want.String() || e.Remedy != c.want.Remedy() {
			t.Errorf("%s: got %q with the remedy %q, want %q with its own", c.path, e.Reason, e.Remedy, c.want)
		}
	}
}

func TestExplainNamesARedirectLoop(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: "WEB"}}
hosts: [{names: [a.test], origin: web, routes: [{path: /bypassed, cache: {bypass: true}}]}]`)
	const (
		https    = " | X-Forwarded-For: 192.0.2.7 | X-Forwarded-Proto: https"
		stored   = " | Say: :status: 301; Location: "
		unstored = " | Say: :status: 301; Cache-Control: ; Location: "
	)
	fetched := 0
	fetch := func(lines ...string) {
		t.Helper()
		s.expect("a.test", lines...)
		fetched += len(lines)
		s.awaitRecorded(fetched)
	}
	expectLoop := func(url string, want bool) {
		t.Helper()
		e := s.explainer().Explain(view.ExplainQuery{URL: url, Method: "GET"})
		if strings.Contains(e.Why, "redirect loop") != want || (e.Note == view.RedirectLoopNote) != want {
			t.Errorf("%s: got the reason %q and the note %q, want a loop in both: %t", url, e.Why, e.Note, want)
		}
	}
	for _, path := range []string{"/page", "/page?a=1", "/bypassed"} {
		for range 2 { // the second request finds a hit-for-miss mark
			fetch("GET " + path + unstored + "http://a.test" + path + " > 301")
			expectLoop("http://a.test"+path, true)
		}
		fetch("GET " + path + " | Say: Cache-Control: > 200")
		expectLoop("http://a.test"+path, false)
	}

	fetch("HEAD /head" + unstored + "/head > 301")
	expectLoop("http://a.test/head", true)

	fetch("GET /moved"+unstored+"/moved/ > 301", "GET /moved-for-good"+stored+"/new > 301")
	expectLoop("http://a.test/moved", false)
	expectLoop("http://a.test/moved-for-good", false)

	// The origin redirects to HTTPS, which is right for one scheme and a loop for the other.
	fetch(
		"GET /secure"+https+unstored+"https://a.test/secure > 301",
		"GET /secure"+stored+"https://a.test/secure > 301")
	expectLoop("https://a.test/secure", true)
	expectLoop("http://a.test/secure", false)

	fetch("GET /stored" + stored + "/stored > 301")
	s.expect("a.test", "GET /stored > 301"+wantCacheHit)
	expectLoop("http://a.test/stored", true)
}

func TestExplainNamesNoRedirectLoopForAPost(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: "WEB"}}
hosts: [{names: [a.test], origin: web}]`)
	s.expect("a.test", "GET /page | Say: :status: 301; Cache-Control: ; Location: /page > 301")
	s.awaitRecorded(1)
	e := s.explainer().Explain(view.ExplainQuery{URL: "http://a.test/page", Method: "POST"})
	if strings.Contains(e.Why, "redirect") || e.Note != "" {
		t.Errorf("got the reason %q and the note %q, want no loop and no note", e.Why, e.Note)
	}
}

// The manual's cures end with a purge. Only the next request shows whether they have worked.
func TestExplainGivesNoAdviceOnALoopBeforeAPurge(t *testing.T) {
	for name, cacheControl := range map[string]string{"stored": "", "not stored": "Cache-Control: ; "} {
		t.Run(name, func(t *testing.T) {
			s := startRuleSite(t, `origins: {web: {url: "WEB"}}
hosts: [{names: [a.test], origin: web}]`)
			query := view.ExplainQuery{URL: "http://a.test/page", Method: "GET"}
			loop := "GET /page | Say: :status: 301; " + cacheControl + "Location: /page > 301"
			s.expect("a.test", loop)
			s.awaitRecorded(1)
			looped := time.Now()
			s.await("the next millisecond, the unit of a purge's time", func() bool { return time.Since(looped) > time.Millisecond })

			s.purgeHostThroughLog("b.test")
			if e := s.explainer().Explain(query); e.Note != view.RedirectLoopNote {
				t.Errorf("after a purge of another host: got the note %q, want the loop's", e.Note)
			}
			s.purgeHostThroughLog("a.test")
			if e := s.explainer().Explain(query); !strings.Contains(e.Why, "before the last purge") || e.Note != "" {
				t.Errorf("after a purge: got the reason %q and the note %q, want a loop before the last purge, and no note", e.Why, e.Note)
			}
			s.expect("a.test", loop)
			s.awaitRecorded(2)
			if e := s.explainer().Explain(query); e.Note != view.RedirectLoopNote {
				t.Errorf("after another loop: got the note %q, want the loop's", e.Note)
			}
		})
	}
}

// purgeHostThroughLog purges a host as the API does, so that explain finds the purge.
func (s *ruleSite) purgeHostThroughLog(host string) {
	s.t.Helper()
	target, problem := purge.Host.Parse(host)
	if problem != "" {
		s.t.Fatal(problem)
	}
	if _, err := s.purges.Purge(s.t.Context(), purge.Request{Kind: purge.Host, Targets: []purge.Target{target}}); err != nil {
		s.t.Fatal(err)
	}
}

// awaitRecorded waits until edge logs lists that many requests. A client has its response a moment earlier.
func (s *ruleSite) awaitRecorded(requests int) {
	s.t.Helper()
	for start := time.Now(); time.Since(start) < time.Minute; <-time.After(time.Millisecond) {
		tail, err := s.view.Tail(view.Filter{}, "", requests, 0)
		if err != nil {
			s.t.Fatal(err)
		}
		if len(tail.Poll(s.t.Context()).Requests) == requests {
			return
		}
	}
	s.t.Fatalf("want %d recent requests", requests)
}

func TestExplainNamesTheLineOfARedirect(t *testing.T) {
	var yaml strings.Builder
	yaml.WriteString("hosts:\n- names: [a.test]\n  rules: [{respond: {status: 404}}]\n  redirects:")
	for i := range 10_000 {
		fmt.Fprintf(&yaml, "\n  - {path: /old/%d, to: /new/%[1]d}", i)
	}
	s := startRuleSite(t, yaml.String())
	s.expect("a.test", "GET /old/9999 > 308 | Location: /new/9999", "GET /old/10000 > 404")
	got := s.explainer().Explain(view.ExplainQuery{URL: "http://a.test/old/528"}).Rules
	if want := "hosts[0].redirects[528] at " + s.dir + "/edge.yaml:533"; len(got) != 1 || got[0] != want {
		t.Errorf("got %q, want only %q", got, want)
	}
}
