package cache

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/request/message"
)

const weakETag = `W/"v1"`

func daysAgo(days int) string { return message.FormatDate(time.Now().AddDate(0, 0, -days)) }

func (b *fixture) wantRange(o *rangeOrigin, offset, length int64) {
	b.t.Helper()
	w := b.getRange(fmt.Sprintf("bytes=%d-%d", offset, offset+length-1))
	if w.status != 206 || !bytes.Equal(w.body.Bytes(), o.bytes(offset, length)) {
		b.t.Errorf("at %d: status %d and %d bytes that are not the file's (%s)", offset, w.status, w.body.Len(), w.sentHeader.Get("Cache-Status"))
	}
}

func TestRangesWithoutAStrongETagAreFetchedOnce(t *testing.T) {
	for _, c := range []struct {
		name, etag, control string
		dated               bool
	}{
		{"weak ETag and date", weakETag, "", true},
		{"as express.static", weakETag, "public, max-age=0", true},
		{"date", "", "", true},
		{"weak ETag", weakETag, "", false},
		{"no validator", "", "", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			withAndWithoutDisk(t, func(t *testing.T, disk bool) {
				b, o := newRangeFixture(t, 3<<20, disk)
				if o.etag, o.cacheControl = c.etag, c.control; c.dated {
					o.lastModified = daysAgo(1)
				}
				for i := range int64(12) {
					b.wantRange(o, (2-i%3)<<20+i, 1000)
				}
				// Without Last-Modified, the cache fetches the first slice and then the whole body.
				// Storing that needs a disk.
				if c.dated && o.bytesServed != o.size || !c.dated && disk && len(o.requestedRanges) != 2 {
					t.Errorf("the origin sent %d bytes of %d, for %q", o.bytesServed, o.size, o.requestedRanges)
				}
			})
		})
	}
}

// Versions are not mixed if the file changes but its weak ETag and its size do not.
func TestWeakETagNeverMixesVersions(t *testing.T) {
	for _, wait := range []time.Duration{0, 2 * time.Minute} { // a slice or the 304 reveals the change
		withAndWithoutDisk(t, func(t *testing.T, disk bool) {
			b, o := newRangeFixture(t, 3<<20, disk)
			o.etag, o.lastModified = weakETag, daysAgo(2)
			b.wantRange(o, 0, 10)
			synctest.Sleep(wait)
			o.seed, o.lastModified = 1, daysAgo(1)
			b.wantRange(o, 0, 2<<20)
		})
	}
}

// A file modified in the current second may change again with the same Last-Modified, so it is not
// sliced. If it is large or has no TTL, it is not fetched whole either.
func TestRangesWithoutAVersionAreForwarded(t *testing.T) {
	for name, change := range map[string]func(*rangeOrigin){
		"large":  func(o *rangeOrigin) { o.size = bytesWithoutReadersMax + 1 },
		"no TTL": func(o *rangeOrigin) { o.cacheControl = "max-age=0" },
	} {
		t.Run(name, func(t *testing.T) {
			withAndWithoutDisk(t, func(t *testing.T, disk bool) {
				b, o := newRangeFixture(t, 5<<20, disk)
				o.etag, o.lastModified = weakETag, daysAgo(0)
				change(o)
				b.wantRange(o, 3000000, 10)
				b.wantRange(o, 3000000, 10)
				if got := strings.Join(o.requestedRanges, " "); got != "bytes=2097152-3145727 bytes=3000000-3000009" {
					t.Error(got)
				}
			})
		})
	}
}

func TestLargeDownloadIsNotSlicedByDate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, o := newRangeFixture(t, sliceThreshold+1, true)
		o.etag, o.lastModified = weakETag, daysAgo(1)
		if w := b.getFile(); int64(w.body.Len()) != o.size || b.cache.stats.Sliced.Load() != 0 {
			t.Errorf("%d bytes, %d manifests", w.body.Len(), b.cache.stats.Sliced.Load())
		}
	})
}
