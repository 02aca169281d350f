package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// A session's requests reach the endpoint that created it, through any node.
func TestWHIPSessionAffinity(t *testing.T) {
	var endpoints []any
	for i := range 2 {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == "POST" {
				w.Header().Set("Location", r.Header.Get("X-Location"))
				w.WriteHeader(201)
			}
			fmt.Fprint(w, i, " ", r.RequestURI)
		}))
		defer server.Close()
		endpoints = append(endpoints, server.Listener.Addr())
	}
	origin := fmt.Sprintf(`url: "http://%s", policy: round-robin, endpoints: [{address: "%[1]s"}, {address: "%s"}]`, endpoints...)
	one, other := newClient(t, startAPI(t, origin, ""), "h2"), newClient(t, startAPI(t, origin, ""), "h1")
	post := func(contentType, location string) (endpoint, session string) {
		a := one.send(t, "POST", "/whip", "v=0", "Content-Type", contentType, "X-Location", location)
		return a.body[:1], a.Header.Get("Location")
	}
	for _, location := range []string{"/session/a%2Fb", "/session?id=1", one.baseURL + "/session"} {
		endpoint, session := post("application/sdp", location)
		for _, c := range []*client{one, other} {
			for _, method := range []string{"PATCH", "DELETE"} {
				want := endpoint + " " + strings.TrimPrefix(location, one.baseURL)
				if a := c.send(t, method, strings.TrimPrefix(session, one.baseURL), ""); a.body != want {
					t.Errorf("%s %s reached %s, want %s", method, session, a.body, want)
				}
			}
		}
	}
	for contentType, location := range map[string]string{"application/json": "/thing", "application/sdp": "https://media.test/session"} {
		if _, got := post(contentType, location); got != location {
			t.Errorf("Location %s of %s became %s", location, contentType, got)
		}
	}
	if a := one.send(t, "DELETE", "/gone?edge-endpoint=0123456789abcdef", ""); !strings.HasSuffix(a.body, " /gone") {
		t.Errorf("a session of an unknown endpoint: %s", a.body)
	}
}

// A pion client publishes and plays through edge, with two endpoints, just as it does directly.
func TestWHIPWithPion(t *testing.T) {
	whip, first, second := apiProgram(t, "./whip"), freeAddress(t), freeAddress(t)
	start(t, whip, "serve", first, second).awaitOutput(t, "listening")
	play := func(url string) {
		t.Helper()
		if out, errs, _ := run(t, whip, "play", url); out != "201 412 204 201 412 204 sound 200 200 " {
			t.Errorf("%s: %s\n%s", url, out, errs)
		}
	}
	play("http://" + first)
	for _, policy := range []string{"round-robin", "maglev, hash: client"} {
		n := startAPI(t, fmt.Sprintf(`url: "http://%s", endpoints: [{address: "%[1]s"}, {address: "%s"}], policy: %s`, first, second, policy), "")
		t.Setenv("SSL_CERT_FILE", n.caFile())
		play("http://" + n.http)
		play("https://" + n.https)
	}
}
