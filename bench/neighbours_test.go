package main

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestOnlyTheSitesOwnResponseSucceeds(t *testing.T) {
	for name, handler := range map[string]http.HandlerFunc{
		"healthy":    serveHealthySite,
		"wrong page": func(http.ResponseWriter, *http.Request) {},
		"refusal": func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(http.StatusServiceUnavailable)
			serveHealthySite(w, r)
		},
	} {
		site := httptest.NewServer(handler)
		for kind := range siteRequestKinds {
			err := requestSite(t.Context(), site.Listener.Addr().String(), kind)
			if want := name == "healthy"; (err == nil) != want {
				t.Errorf("%s, request %d: got %v, want success: %v", name, kind, err, want)
			}
		}
		site.Close()
	}
}

func TestOneFailureIsNotRoundedAway(t *testing.T) {
	counts := neighbourCounts{sent: 1000, succeeded: 999, waiting: []float64{7}}
	if got, want := counts.String(), "99 % (7)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Otherwise a server that closes connections would have less load than one that keeps them.
func TestSilentFormEndsWithItsConnection(t *testing.T) {
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err == nil {
			conn.Close()
		}
	}))
	defer site.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 30*neighbourTimeout)
	defer cancel()
	n := &neighbours{posts: true, url: site.URL}
	n.send(ctx, singleConnection(net.IPv4(127, 0, 0, 1)), func() {})
	if ctx.Err() != nil {
		t.Error("the request waited for its deadline, want it to end with the connection")
	}
}
