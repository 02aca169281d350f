package node

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"edgecdn/admin/view"
)

// loggedRequest waits until edge logs lists the request for a path.
func (s *ruleSite) loggedRequest(path string) view.Entry {
	s.t.Helper()
	for start := time.Now(); time.Since(start) < 10*time.Second; <-time.After(time.Millisecond) {
		tail, err := s.view.Tail(view.Filter{Path: path}, "", 1, 0)
		if err != nil {
			s.t.Fatal(err)
		}
		if entries := tail.Poll(s.t.Context()).Requests; len(entries) > 0 {
			return entries[0]
		}
	}
	s.t.Fatalf("want %s among the recent requests", path)
	return view.Entry{}
}

func TestCutResponsesAreErrorsAndCancelledOnesAreNot(t *testing.T) {
	cut := make(chan struct{})
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Range") != "" { // edge tries to resume
			panic(http.ErrAbortHandler)
		}
		maps.Copy(w.Header(), r.URL.Query())
		_, _ = io.WriteString(w, strings.Repeat("text\n", 20000))
		_ = http.NewResponseController(w).Flush()
		<-cut
		panic(http.ErrAbortHandler)
	}))
	defer backend.Close()
	defer close(cut)
	s := startRuleSite(t, "origins: {web: {url: "+backend.URL+"}}\nhosts: [{names: ['*'], origin: web}]")
	listeners, _ := s.server.Addresses()
	for name, headers := range map[string]string{
		"stored":     "Cache-Control=max-age=99&Content-Type=image/png&Content-Length=200000",
		"chunked":    "Cache-Control=max-age=99&Content-Type=image/png",
		"sliced":     "Cache-Control=max-age=99&Content-Length=40000000&Accept-Ranges=bytes&Etag=%22a%22",
		"compressed": "Cache-Control=max-age=99&Content-Type=text/css",
		"private":    "Cache-Control=no-store&Content-Type=image/png&Content-Length=200000",
		"messages":   "Cache-Control=no-store&Content-Type=application/x-ndjson",
	} {
		for _, byOrigin := range []bool{true, false} {
			path := fmt.Sprintf("/%s/%v", name, byOrigin)
			resp, err := backend.Client().Get("http://" + listeners[0] + path + "?" + headers)
			if err != nil {
				t.Fatal(err)
			}
			if byOrigin {
				cut <- struct{}{}
				_, _ = io.Copy(io.Discard, resp.Body)
			}
			resp.Body.Close()
			e := s.loggedRequest(path)
			if !e.Aborted || (e.Why == "http response incomplete") != byOrigin {
				t.Errorf("%s: aborted %v, reason %q; want it aborted, with an error: %v", path, e.Aborted, e.Why, byOrigin)
			}
			if !byOrigin {
				cut <- struct{}{}
			}
		}
	}
	for key := range s.view.Uncacheable(map[string]bool{"*": true}) {
		if key.Reason == "other" {
			t.Errorf("got %v, want cut responses to keep the reason why they are uncacheable", key)
		}
	}
}
