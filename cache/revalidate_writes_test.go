package cache

import (
	"net/http"
	"strings"
	"sync"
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

func TestUnchangedHeaderWithoutTTLIsWrittenOnceADay(t *testing.T) {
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
		time.Sleep(time.Hour)
		wantAfterFiveRequests(0, 10)
		time.Sleep(23 * time.Hour)
		wantAfterFiveRequests(1, 15)
		control = "no-cache, public"
		wantAfterFiveRequests(2, 20)
		control = "max-age=60"
		wantAfterFiveRequests(3, 21)
	})
}

// A request waits only for a fetch whose result it may use.
func TestRevalidationsWithoutTTLDoNotWaitForEachOther(t *testing.T) {
	for control, wantRevalidations := range map[string]int{"no-cache": 5, "max-age=0": 5, "max-age=60, must-revalidate": 1} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, route.Host{}, false)
			b.origin.handlers["/a"] = func(r *http.Request) (*http.Response, error) {
				fields := []string{"Cache-Control", control, "Etag", `"1"`}
				if r.Header.Get("If-None-Match") != "" {
					time.Sleep(time.Second)
					return originResponse(304, http.NoBody, 0, fields...)(r)
				}
				return originResponse(200, strings.NewReader("a"), 1, fields...)(r)
			}
			b.get("/a", "")
			time.Sleep(time.Hour)
			start := time.Now()
			var clients sync.WaitGroup
			for range 5 {
				clients.Go(func() { b.do(t.Context(), b.request("GET", "/a")) })
			}
			clients.Wait()
			if took, n := time.Since(start), b.origin.requests-1; took != time.Second || n != wantRevalidations {
				t.Errorf("%s: %d revalidations took %v, want %d at once", control, n, took, wantRevalidations)
			}
		})
	}
}
