package cache

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"edgecdn/cache/store"
	"edgecdn/request/route"
)

// All steps use the same URL, so each also checks that the previous step left no state that affects it.
func TestPreload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		cacheable := []string{"Cache-Control", "max-age=60, stale-while-revalidate=600, stale-if-error=600", "Etag", `"1"`}
		body := func(status int, fields ...string) originFunc {
			return originResponse(status, strings.NewReader("body"), 4, fields...)
		}
		down := func(*http.Request) (*http.Response, error) { return nil, errors.New("down") }
		large := strings.Repeat("x", store.BodyMax+1) // too large for a store without a disk
		for i, tt := range []struct {
			after   time.Duration
			respond originFunc
			want    Preloaded
			bytes   int
		}{
			{0, down, Preloaded{Failure: "the origin failed: no response", Retry: true}, 0},
			{0, body(503, "Retry-After", "7"), Preloaded{Failure: "status 503", Retry: true, RetryAfter: 7 * time.Second}, 0},
			{0, body(404), Preloaded{Failure: "status 404"}, 0},
			{0, body(302, "Location", "/b"), Preloaded{Failure: "redirects to /b"}, 0},
			{0, body(200, "Cache-Control", "private"), Preloaded{Failure: "not cacheable: private"}, 0},
			{0, originResponse(200, iotest.ErrReader(io.ErrUnexpectedEOF), 4, cacheable...), Preloaded{Failure: "the response was truncated", Retry: true}, 0},
			{0, originResponse(200, strings.NewReader(large), int64(len(large)), cacheable...), Preloaded{Failure: preloadNotStoredMessage}, 0},
			{0, originResponse(200, strings.NewReader(large), -1, cacheable...), Preloaded{Failure: preloadNotStoredMessage}, -1},
			{0, body(200, cacheable...), Preloaded{}, 4},
			{0, down, Preloaded{Cached: true}, 0},
			{time.Minute, down, Preloaded{Failure: "the origin failed: stale-if-error", Retry: true}, 0},
			{0, originResponse(304, http.NoBody, 0, cacheable...), Preloaded{Cached: true}, 0},
			{time.Minute, body(200, cacheable...), Preloaded{}, 4},
		} {
			time.Sleep(tt.after + time.Second)
			b.origin.handlers[""] = tt.respond
			bytes := 0
			if got := b.cache.Preload(t.Context(), b.request("GET", "/a"), func(n int64) { bytes += int(n) }); got != tt.want || bytes != tt.bytes && tt.bytes >= 0 {
				t.Errorf("step %d: %+v after %d bytes, want %+v", i, got, bytes, tt.want)
			}
		}
		if w := b.do(t.Context(), b.request("GET", "/a")); !strings.Contains(w.sentHeader.Get("Cache-Status"), "hit; ttl=60") {
			t.Error(w.sentHeader)
		}
	})
}
