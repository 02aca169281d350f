package node

import (
	"strings"
	"testing"

	"edgecdn/admin/view"
	"edgecdn/internal/reason"
)

func TestExplainNamesTheCookieOrHeader(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: "WEB"}}
hosts: [{names: [a.test], origin: web}]`)
	const page = " | X-Say: Cache-Control: max-age=60; Content-Type: text/html"
	for i, c := range []struct {
		path, header, name string
		want               reason.Reason
	}{
		{"/session", "Cookie: PHPSESSID=secret", "cookie PHPSESSID", reason.LoginCookie},
		{"/key", "X-API-Key: secret", "header x-api-key", reason.CredentialHeader},
	} {
		s.expect("a.test", "GET "+c.path+page+" > 200")
		s.awaitRecorded(2*i + 1) // otherwise the guest's request may end last
		s.expect("a.test", "GET "+c.path+" | "+c.header+page+" > 200")
		s.awaitRecorded(2 * (i + 1))
		url := "http://a.test" + c.path
		asked := s.explainer().Explain(view.ExplainQuery{URL: url, Headers: []string{c.header}})
		if asked.Hit || !strings.HasSuffix(asked.Why, "("+c.name+")") || asked.Remedy != c.want.Remedy() {
			t.Errorf("with %s: got %q and the remedy %q, want the %s named", c.header, asked.Why, asked.Remedy, c.name)
		}
		unasked := s.explainer().Explain(view.ExplainQuery{URL: url})
		if !unasked.Hit || !strings.Contains(unasked.Note, c.name+" ") || unasked.Remedy != c.want.Remedy() {
			t.Errorf("%s: got the note %q and the remedy %q, want the %s named", url, unasked.Note, unasked.Remedy, c.name)
		}
	}
	s.expect("a.test", "GET /rare | Cookie: _ga=secret"+page+" > 200")
	s.awaitRecorded(5)
	if e := s.explainer().Explain(view.ExplainQuery{URL: "http://a.test/rare"}); !strings.Contains(e.Why, "(cookie _ga)") {
		t.Errorf("got %q, want the cookie of the last request named", e.Why)
	}
}
