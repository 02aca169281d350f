package node

import (
	"strings"
	"testing"

	"edgecdn/admin/view"
	"edgecdn/node/explain"
)

func TestExplainSaysOnlyWhatItKnows(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: "WEB"}}
hosts: [{names: [a.test], origin: web}]`)
	s.expect("a.test",
		"GET /broken | Say: :status: 500; Cache-Control: > 500",
		"HEAD /head?q | Say: Cache-Control: private > 200")
	s.awaitRecorded(2)
	for path, want := range map[string]string{
		"/broken": "status 500",
		"/head?q": explain.CauseUnknown,
		"/never":  explain.CauseUnknown,

		"/" + strings.Repeat("a", 20_000): "URL is too long to cache",
	} {
		e := s.explainer().Explain(view.ExplainQuery{URL: "http://a.test" + path})
		if !strings.Contains(e.Why, want) || strings.Contains(e.Remedy, "max-age") || e.Remedy == "" {
			t.Errorf("%.20s: got %q with the remedy %q, want %q", path, e.Why, e.Remedy, want)
		}
	}
}

func TestResponseForHTTPIsNoLostCopyForHTTPS(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: "WEB"}}
hosts: [{names: [a.test], origin: web}]`)
	s.expect("a.test", "GET /page > 200")
	s.awaitRecorded(1)
	if e := s.explainer().Explain(view.ExplainQuery{URL: "https://a.test/page"}); e.Why != explain.CauseUnknown {
		t.Errorf("got %q with the remedy %q, want %q", e.Why, e.Remedy, explain.CauseUnknown)
	}
}
