package admin

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"edgecdn/server/certs"
)

type certificatesFake struct {
	err     error
	revoked []string
	last    certs.Revocation
}

func (*certificatesFake) List(context.Context) certs.List {
	return certs.List{Total: 2, Unavailable: map[string]string{"old": "upgrade it"}, Certificates: []certs.Entry{
		{Nodes: []string{"a"}, Name: "a.test", Source: certs.SourceACME, LastError: "refused", NextAttempt: time.Now()},
		{Nodes: []string{"a"}, Name: "b.test", Source: certs.SourceFile, Serial: "1f", Issuer: "CA", Expires: time.Now()},
	}}
}

func (f *certificatesFake) Renew(_ context.Context, name string, revocation certs.Revocation) (certs.Status, error) {
	f.last = revocation
	if revocation != certs.KeepOld {
		f.revoked = append(f.revoked, name)
	}
	return certs.Status{Name: name, Source: certs.SourceACME}, f.err
}

func (f *certificatesFake) ReplaceAccount(context.Context) error { return f.err }

func TestCertificatesAPI(t *testing.T) {
	n, fake := new(fakeNode), new(certificatesFake)
	s, token, _ := newTestServer(t, n)
	want := func(method, path string, status int, text string) string {
		t.Helper()
		w := s.do(testRequest{method: method, path: path, authorization: "Bearer " + token})
		if w.Code != status || !strings.Contains(w.Body.String(), text) {
			t.Errorf("%s %s: %d %s, want %d %s", method, path, w.Code, w.Body, status, text)
		}
		return w.Body.String()
	}
	const list, renew, account = "/v1/certificates", "/v1/certificates/a.test/renew", "/v1/acme/replace-account"
	want("GET", list, 503, "starting")
	want("POST", renew, 503, "starting")
	want("POST", account, 503, "starting")

	n.certs = fake
	want("GET", list, 200, "b.test")
	want("GET", list+"?limit=0", 400, "positive")
	if body := want("GET", list+"?limit=1", 200, `"total": 2`) + want("GET", list+"?name=A.test", 200, "refused"); strings.Contains(body, "b.test") {
		t.Errorf("not filtered: %s", body)
	}
	want("POST", renew, 200, "a.test")
	want("POST", renew+"?revoke=perhaps", 400, "revoke=true")
	want("POST", renew+"?revoke", 400, "revoke=true")
	want("POST", account, 200, "")
	fake.err = certs.ErrUnknownName
	want("POST", renew, 404, "not configured")
	fake.err = errors.New("the CA is down")
	want("POST", renew, 409, "down")
	want("POST", account, 409, "down")

	fake.err = nil
	want("POST", renew+"?revoke=true", 200, "a.test")
	token = addToken(t, s, Token{Name: "reader", Scopes: []string{"read"}})
	want("POST", "/v1/certificates/b.test/renew?revoke=true", 403, "config")
	want("POST", account, 403, "config")
	if !slices.Equal(fake.revoked, []string{"a.test"}) {
		t.Errorf("revoked %v", fake.revoked)
	}

	token = addToken(t, s, Token{Name: "writer", Scopes: []string{"config"}})
	want("POST", renew+"?revoke=true&force", 400, "revoke=true")
	for query, revocation := range map[string]certs.Revocation{
		"?force=true": certs.KeepOld, "?revoke=true": certs.RevokeReplaced, "?revoke=true&force=true": certs.RevokeEvenIfRefused,
	} {
		want("POST", renew+query, 200, "a.test")
		if fake.last != revocation {
			t.Errorf("%s: revocation %d, want %d", query, fake.last, revocation)
		}
	}
}
