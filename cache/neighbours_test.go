package cache

// These tests let one origin use up a limit of the cache, and check what another origin's visitors get.

import (
	"bytes"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

const floodingOrigin = "flooding"

func TestFloodOfAnotherOriginLeavesFills(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		b.origin.handlers["/a"] = textOrigin(compressibleText(2000, "a"))
		fills := &b.cache.fills
		for fills.origins.Take(floodingOrigin, 1, fills.limit) {
		}
		if !fills.hasSpare(b.request("GET", "/a")) {
			t.Error("confirmations would be skipped")
		}
		if status := b.get("/a", "").sentHeader.Get("Cache-Status"); !strings.HasSuffix(status, "stored") {
			t.Errorf("got %q, want a stored response", status)
		}
		if held := fills.origins.HeldBy(b.request("GET", "/a").Route.Origin); held != 0 {
			t.Errorf("the origin still holds %d fills", held)
		}
	})
}

func TestFloodOfAnotherOriginLeavesEncoders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		text := compressibleText(2000, "a")
		b.origin.handlers["/a"] = textOrigin(text)
		for b.cache.proxy.OpenCompressionStream(floodingOrigin, 0, "", 2000) != nil {
		}
		if w := b.get("/a", "gzip"); w.sentHeader.Get("Content-Encoding") != "gzip" || decodedBody(w) != string(text) {
			t.Errorf("got %v, want gzip", w.sentHeader)
		}
	})
}

func TestFloodOfAnotherOriginLeavesDecoders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		text := compressibleText(2000, "a")
		body := compressWith("gzip", text)
		b.origin.handlers["/a"] = originResponse(http.StatusOK, bytes.NewReader(body), int64(len(body)),
			"Cache-Control", "max-age=600", "Content-Type", "text/plain", "Content-Encoding", "gzip")
		b.do(t.Context(), b.request("GET", "/a", message.Field{Name: message.AcceptEncoding, Value: "gzip"}))
		for b.cache.decoders.Take(floodingOrigin, 1, concurrentDecompressionsMax) {
		}
		if w := b.get("/a", ""); w.body.String() != string(text) || b.origin.requests != 1 {
			t.Errorf("got %v after %d fetches, want a decompressed hit", w.sentHeader, b.origin.requests)
		}
	})
}

func TestFloodOfAnotherOriginLeavesSliceSources(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, o := newRangeFixture(t, 4*sliceBytes, false)
		sources := &b.cache.sliceSources
		for sources.origins.Take(floodingOrigin, 1, sources.limit) {
		}
		b.getRange("bytes=0-0")
		b.getRange("bytes=1048576-")
		if len(o.requestedRanges) != 2 || sources.hasCapacity(floodingOrigin) {
			t.Errorf("the origin was asked for %v, want one request for the three slices", o.requestedRanges)
		}
	})
}
