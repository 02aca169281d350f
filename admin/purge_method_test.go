package admin

import (
	"encoding/json"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"edgecdn/purge"
	"edgecdn/purge/forms"
)

func TestPurgeMethod(t *testing.T) {
	fake := &purgesFake{}
	s, token, _ := newTestServer(t, &fakeNode{purges: fake})
	limited := addToken(t, s, Token{Name: "cms", Scopes: []string{"purge"}, Hosts: []string{"www.example.com"}})
	reader := addToken(t, s, Token{Name: "prometheus", Scopes: []string{"read"}})
	for _, tt := range []struct {
		name   string
		req    testRequest
		token  string
		status int
		want   string // the purged URL, or a substring of the error
	}{
		{"absolute form", testRequest{path: "https://www.example.com/a%2F?b"}, token, 200, "https://www.example.com/a%2F?b"},
		{"absolute form of a path of this listener", testRequest{path: "http://www.example.com/v1/status"}, token, 200, "http://www.example.com/v1/status"},
		{"absolute form with a path that a mux would clean", testRequest{path: "http://www.example.com//a/../b"}, token, 200, "http://www.example.com//a/../b"},
		{"Host and a scheme", testRequest{path: "/a?b", host: "WWW.example.com:443", header: []string{"Purge-Scheme", "https"}}, token, 200, "https://www.example.com/a?b"},
		{"Host alone", testRequest{path: "/a", host: "www.example.com"}, token, 400, "Purge-Scheme"},
		{"Host and another scheme", testRequest{path: "/a", host: "www.example.com", header: []string{"Purge-Scheme", "ftp"}}, token, 400, "Purge-Scheme"},
		{"Host that is none", testRequest{path: "/a", host: "a@b", header: []string{"Purge-Scheme", "http"}}, token, 400, "host"},
		{"asterisk", testRequest{path: "*"}, token, 400, "absolute"},
		{"limited, within", testRequest{path: "https://www.example.com/"}, limited, 200, "https://www.example.com/"},
		{"limited, by Host, beyond", testRequest{path: "/", host: "example.com", header: []string{"Purge-Scheme", "https"}}, limited, 403, "may not purge"},
		{"limited, beyond", testRequest{path: "https://example.com/", host: "www.example.com"}, limited, 403, "may not purge"},
		{"without the scope", testRequest{path: "https://www.example.com/"}, reader, 403, "lacks the scope purge"},
		{"without a token", testRequest{path: "https://www.example.com/"}, "", 401, "Bearer"},
		{"soft that is none", testRequest{path: "https://www.example.com/", header: []string{"Soft-Purge", "yes"}}, token, 400, "Soft-Purge"},
		{"key that is none", testRequest{path: "https://www.example.com/", header: []string{"Idempotency-Key", ""}}, token, 400, "Idempotency-Key"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			before := len(fake.requests)
			tt.req.method = "PURGE"
			if tt.token != "" {
				tt.req.authorization = "Bearer " + tt.token
			}
			w := s.do(tt.req)
			if w.Code != tt.status || !strings.Contains(w.Body.String(), tt.want) {
				t.Fatalf("%d %s, want %d and %s", w.Code, w.Body, tt.status, tt.want)
			}
			if purged := len(fake.requests) > before; purged != (tt.status == 200) {
				t.Errorf("purged: %v", purged)
			} else if purged && (fake.lastRequest(t).Targets[0].String() != tt.want || fake.lastRequest(t).Kind != purge.URL || fake.lastRequest(t).Soft) {
				t.Errorf("made %+v", fake.lastRequest(t))
			}
		})
	}
	for value, soft := range map[string]bool{"1": true, "0": false} {
		s.do(testRequest{method: "PURGE", path: "http://a/", authorization: "Bearer " + token, header: []string{"Soft-Purge", value}})
		if fake.lastRequest(t).Soft != soft {
			t.Errorf("Soft-Purge: %s gives %+v", value, fake.lastRequest(t))
		}
	}
}

// On public listeners the caller supplies the selection to purge.
func TestPurgeOnPublicListener(t *testing.T) {
	fake := &purgesFake{}
	s, token, _ := newTestServer(t, &fakeNode{purges: fake})
	send := func(authorization string) *httptest.ResponseRecorder {
		r := testRequest{method: "PURGE", path: "/a", host: "www.example.com", authorization: authorization}.build()
		w := httptest.NewRecorder()
		s.PurgeOnPublicListener(w, r, MethodPurge{Kind: forms.URL, Path: "/a", Scheme: "https", Host: "www.example.com"})
		contract.recordIfInvalid(r, "", w)
		return w
	}
	w := send("Bearer " + token)
	var receipt purge.Receipt
	if err := json.Unmarshal(w.Body.Bytes(), &receipt); err != nil || w.Code != 200 || w.Header().Get("Cache-Control") != "no-store" {
		t.Errorf("%d %v %v", w.Code, err, w.Header())
	}
	if diff := cmp.Diff([]string{"https://www.example.com/a"}, receipt.Targets); diff != "" || receipt.Actor != "ops" {
		t.Errorf("%s, by %s", diff, receipt.Actor)
	}
	reader := addToken(t, s, Token{Name: "prometheus", Scopes: []string{"read"}})
	if w := send("Bearer " + reader); w.Code != 403 {
		t.Errorf("without the scope: %d", w.Code)
	}
	if len(fake.requests) != 1 {
		t.Errorf("%d purges", len(fake.requests))
	}
}
