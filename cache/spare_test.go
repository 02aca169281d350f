package cache

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

// wantFromSpare sends a request with a spare handler. A status of 0 means that it must be declined.
func (b *fixture) wantFromSpare(status int, method, target string, fields ...message.Field) {
	b.t.Helper()
	r := b.request(method, target, fields...)
	r.StoreOnly = true
	began := time.Now()
	w := b.do(b.t.Context(), r)
	if w.status != status || r.Declined != (status == 0) || w.aborted || time.Since(began) > 0 {
		b.t.Errorf("%s %s %v: got %d after %v, declined: %v; want %d at once", method, target, fields, w.status, time.Since(began), r.Declined, status)
	}
}

func TestSpareHandlerNeverWaitsForTheOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		for path, control := range map[string]string{
			"/fresh": "max-age=600", "/stale": "max-age=10, stale-while-revalidate=600", "/expired": "max-age=10, must-revalidate",
			"/private": "private", "/guessed": "public",
		} {
			b.origin.handlers[path] = scriptedResponse([]byte("200\nX-Delay: 1s\nLast-Modified: {date-9000h}\nCache-Control: " + control + "\n\nbody"))
			b.do(t.Context(), b.request("GET", path))
		}
		time.Sleep(20 * time.Second)
		before := b.origin.requests

		b.wantFromSpare(200, "GET", "/fresh")
		b.wantFromSpare(200, "GET", "/guessed", message.Field{"cache-control", "max-age=0"})
		b.wantFromSpare(0, "GET", "/expired")
		b.wantFromSpare(0, "GET", "/private")
		b.wantFromSpare(0, "HEAD", "/missing")
		b.wantFromSpare(0, "GET", "/missing", message.Field{"accept", "text/event-stream"})
		b.wantFromSpare(0, "GET", "/fresh", message.Field{"upgrade", "websocket"}, message.Field{"authorization", "Bearer a"})
		if b.origin.requests != before {
			t.Errorf("the origin got %d requests, want none", b.origin.requests-before)
		}
		b.wantFromSpare(200, "GET", "/stale")
		time.Sleep(time.Second) // for the revalidation
	})
}

func TestSpareHandlerSendsOnlyStoredSlices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, o := newRangeFixture(t, 5<<20, false)
		b.getRange("bytes=2097152-2097153")
		before := len(o.requestedRanges)
		b.wantFromSpare(206, "GET", "/video", message.Field{"range", "bytes=2097152-3000000"})
		b.wantFromSpare(0, "GET", "/video")
		synctest.Wait()
		if got := o.requestedRanges[before:]; len(got) > 0 {
			t.Errorf("the origin was asked for %q, want nothing", got)
		}
	})
}

func TestSpareHandlerDeclinesABypass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{Cache: route.Cache{Bypass: new(true)}}, false)
		b.wantFromSpare(0, http.MethodGet, "/")
	})
}

func TestSpareHandlerOfARetiredCacheDeclines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		b.origin.handlers["/"] = scriptedResponse([]byte("200\nX-Delay: 1s\nCache-Control: max-age=600\n\nbody"))
		b.cache.Retire(func(Invalidation) {})
		b.wantFromSpare(0, http.MethodGet, "/")
	})
}
