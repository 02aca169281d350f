package node

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestForwardAuthIgnoresTry(t *testing.T) {
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/index.html":
		case r.URL.Path != "/verify" || r.Header.Get("Cookie") == "user=unknown":
			w.WriteHeader(http.StatusNotFound)
		case r.Header.Get("Cookie") == "":
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	t.Cleanup(app.Close)
	s := startRuleSite(t, `
origins: {app: {url: `+app.URL+`, try: ["{path}", /index.html]}}
hosts: [{names: [a.test], origin: app, access: {ask: {origin: app, path: /verify}}}]`)
	s.expect("a.test", "GET /plan > 403", "GET /plan | Cookie: user=unknown > 404", "GET /plan | Cookie: user=ann > 200")
}
