package admin

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

// Handshakes and renewal are tested by cmd/edge/testdata/script/admintls.txtar.
func TestPlainHTTPIsLocalOnlyWithTLS(t *testing.T) {
	s, token, _ := newTestServer(t, &node{})
	s.live.Load().keyPair = new(keyPair)
	ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP("192.0.2.1")})
	for _, test := range []struct {
		client, method, path string
		want                 int
	}{
		{"127.0.0.1", "GET", "/v1/me", 200},
		{"[::1]", "GET", "/", 200},
		{"192.0.2.1", "GET", "/v1/me", 200},
		{"192.0.2.2", "GET", "/healthz", 200},
		{"192.0.2.2", "GET", "/v1/me", 400},
		{"192.0.2.2", "GET", "/", 400},
		{"192.0.2.2", "PURGE", "/healthz", 400},
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, test.method, "http://localhost"+test.path, nil)
		r.RemoteAddr = test.client + ":1234"
		r.Header.Set("Authorization", "Bearer "+token)
		if s.http.Handler.ServeHTTP(w, r); w.Code != test.want {
			t.Errorf("%+v: status %d", test, w.Code)
		}
	}
}
