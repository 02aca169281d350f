package node

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestTryKeepsRestrictionsOfDiscardedResponses(t *testing.T) {
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/index.html" {
			w.Header().Set("Cache-Control", "public, max-age=60")
		} else if r.Header.Get("Cookie") == "" {
			name, value, _ := strings.Cut(r.URL.RawQuery, "=")
			w.Header().Set(name, value)
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprintln(w, r.URL.Path)
	}))
	t.Cleanup(app.Close)
	s := startRuleSite(t, `
origins: {app: {url: `+app.URL+`, try: ["{path}", "{path}.html", /index.html]}}
hosts: [{names: [a.test], origin: app}]`)
	for _, header := range []string{"Cache-Control=private", "Cache-Control=no-store", "Set-Cookie=a=1", "Vary=Cookie"} {
		s.expect("a.test", "GET /a?"+header+" > 200 | saw /index.html", "GET /a?"+header+" | Cookie: user=ann > 200 | saw /a")
	}
	s.expect("a.test", "GET /a?Vary=Cookie > 200"+isHit, "GET /a?A=b > 200"+isStored, "GET /a?A=b | Cookie: user=ann > 200"+isHit)
}
