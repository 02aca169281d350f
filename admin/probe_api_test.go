package admin

import (
	"context"
	"strings"
	"testing"

	"edgecdn/admin/view"
)

func TestProbe(t *testing.T) {
	n := &fakeNode{purges: &purgesFake{}}
	s, token, _ := newTestServer(t, n)
	s.sources.Probe = func(_ context.Context, q view.ParsedQuery) Probe {
		return Probe{Status: 404, Detail: q.Target}
	}
	expect := func(token, body string, status int, want string) {
		t.Helper()
		w := s.do(testRequest{method: "POST", path: "/v1/probe", body: body, authorization: "Bearer " + token})
		if w.Code != status || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: %d %s", body, w.Code, w.Body)
		}
	}
	const valid = `{"url":"a.example/page"}`
	expect(token, valid, 200, "/page")
	expect(token, `{"url":"/page"}`, 400, "URL")
	expect(token, `{"url":"a.example/","method":"DELETE"}`, 400, "must be GET")
	expect(addToken(t, s, Token{Name: "reader", Scopes: []string{"read"}}), valid, 403, "config")
	n.purges = nil
	expect(token, valid, 503, "")
}
