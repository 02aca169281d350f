package node

import (
	"net/http"
	"strings"
	"testing"

	"edgecdn/admin/view"
	"edgecdn/internal/reason"
)

func TestExplainNamesTheCookieOrHeader(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: "WEB"}}
hosts: [{names: [a.test], origin: web}]`)
	const page = " | Say: Cache-Control: max-age=60; Content-Type: text/html"
	for i, c := range []struct {
		path, header, name, line string
	}{
		{"/session", "Cookie: _ga=1; fe_typo_user=secret", "cookie fe_typo_user", `cache.key.cookies: ["!fe_typo_user"]`},
		{"/key", "X-Customer-Id: secret", "header x-customer-id", `request.remove: ["x-customer-id"]`},
		{"/star", "Cookie: *=secret", "cookie *", `cache.key.cookies: ["!NAME"]`},
	} {
		s.expect("a.test", "GET "+c.path+page+" > 200")
		s.awaitRecorded(2*i + 1) // otherwise the guest's request may end last
		s.expect("a.test", "GET "+c.path+" | "+c.header+page+" > 200")
		s.awaitRecorded(2 * (i + 1))
		url := "http://a.test" + c.path
		asked := s.explainer().Explain(view.ExplainQuery{URL: url, Headers: []string{c.header}})
		if asked.Hit || !strings.HasSuffix(asked.Why, "("+c.name+")") || !strings.Contains(asked.Remedy, c.line) {
			t.Errorf("with %s: got %q and the remedy %q, want the %s named", c.header, asked.Why, asked.Remedy, c.name)
		}
		unasked := s.explainer().Explain(view.ExplainQuery{URL: url})
		if !unasked.Hit || !strings.Contains(unasked.Note, c.name+" ") || unasked.Remedy != asked.Remedy {
			t.Errorf("%s: got the note %q and the remedy %q, want the %s named", url, unasked.Note, unasked.Remedy, c.name)
		}
	}
	s.expect("a.test", "GET /rare | Cookie: _ga=secret"+page+" > 200")
	s.awaitRecorded(7)
	if e := s.explainer().Explain(view.ExplainQuery{URL: "http://a.test/rare"}); !strings.Contains(e.Why, "(cookie _ga)") {
		t.Errorf("got %q, want the cookie of the last request named", e.Why)
	}
}

func TestExplainKeepsTheRuleForMembers(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: "WEB"}}
hosts:
  - names: [a.test]
    origin: web
    rules: [{when: {path: [/*], cookies: ["session*", "key=secret"]}, cache: {bypass: true}}]`)
	e := s.explainer().Explain(view.ExplainQuery{URL: "http://a.test/", Headers: []string{"Cookie: session=1"}})
	const condition = `(sets cache.bypass), by when.path, by when.cookies ["session*" "key"]`
	if !strings.HasSuffix(strings.Join(e.Rules, "|"), condition) || !strings.HasPrefix(e.Remedy, "None needed") {
		t.Errorf("got the rules %q and the remedy %q, want the condition and no need to act", e.Rules, e.Remedy)
	}
}

func TestExplainNamesASoftPurge(t *testing.T) {
	s := startRuleSite(t, namedSites)
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	const request = "GET /a | Say: Cache-Control: max-age=600 > 200 | Cache-Status: "
	s.expect("b.test", request+"*stored*", request+"*hit*")
	const body = `{"urls": ["b.test/a"], "mode": "soft"}`
	newAdminClient(t, s.node, s.dir+"/data").call("POST", "/v1/purges", body, "", http.StatusAccepted, new(any))
	e := s.explainer().Explain(view.ExplainQuery{URL: "http://b.test/a"})
	if e.Why != reason.Purged.Text() || e.Remedy != reason.Purged.Remedy() {
		t.Errorf("got %q and the remedy %q, want the purge as the cause", e.Why, e.Remedy)
	}
}

// Each line of the remedies gives hits to the visitors with that name, and to no other member.
func TestRemediesForUnknownNamesGiveHits(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: "WEB"}}
hosts:
  - {names: [keyed.test], origin: web, cache: {key: {cookies: ["lang"], headers: ["x-app"]}}}
  - {names: [harmless.test], origin: web, cache: {key: {cookies: ["!lang", "!_ga"]}}, request: {remove: ["x-app"]}}`)
	const page = " | X-App: 1 | Say: Cache-Control: max-age=60; Content-Type: text/html > 200"
	for _, host := range []string{"keyed.test", "harmless.test"} {
		s.expect(host, "GET / | Cookie: lang=de"+page+wantCacheStored, "GET / | Cookie: _ga=1; lang=de"+page+wantCacheHit,
			"GET / | Cookie: lang=de; uid=1"+page+" | saw cookie: lang=de; uid=1")
	}
}
