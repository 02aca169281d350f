package cache

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cache/store"
	"edgecdn/request/route"
)

// freshenCounter counts the headers that are replaced.
type freshenCounter struct {
	Store
	count *int
}

func (s freshenCounter) Freshen(key store.Key, meta store.Meta) error {
	*s.count++
	return s.Store.Freshen(key, meta)
}

func TestUnchangedHeaderWithoutTTLIsWrittenOnceASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		writes := 0
		b := newFixture(t, route.Host{}, true, func(s Store) Store { return freshenCounter{s, &writes} })
		control := "no-cache"
		b.origin.handlers["/a"] = func(r *http.Request) (*http.Response, error) {
			fields := []string{"Cache-Control", control, "Etag", `"1"`}
			if r.Header.Get("If-None-Match") != "" {
				return originResponse(304, http.NoBody, 0, fields...)(r)
			}
			return originResponse(200, strings.NewReader("a"), 1, fields...)(r)
		}
		wantAfterFiveRequests := func(wantWrites, wantFetches int) {
			t.Helper()
			for range 5 {
				if w := b.get("/a", ""); w.body.String() != "a" || w.sentHeader.Get("Cache-Control") != control {
					t.Fatalf("got %q with %v", w.body.String(), w.sentHeader)
				}
			}
			if writes != wantWrites || b.origin.requests != wantFetches {
				t.Fatalf("got %d writes and %d fetches, want %d and %d", writes, b.origin.requests, wantWrites, wantFetches)
			}
		}
		wantAfterFiveRequests(0, 5)
		time.Sleep(time.Second)
		wantAfterFiveRequests(1, 10)
		control = "no-cache, public"
		wantAfterFiveRequests(2, 15)
		control = "max-age=60"
		wantAfterFiveRequests(3, 16)
	})
}
