package cache

import (
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cache/purged"
	"edgecdn/request/message"
)

func TestPurgeBeforeTheFirstHeaderSetsNoMark(t *testing.T) {
	for method, fields := range map[string][]message.Field{"GET": {{"range", "bytes=0-9"}}, "HEAD": nil} {
		synctest.Test(t, func(t *testing.T) {
			b, o := newRangeFixture(t, sliceThreshold+1, false)
			b.setOrigin(func(r *http.Request) (*http.Response, error) {
				time.Sleep(time.Second)
				return o.respond(r)
			})
			var clients sync.WaitGroup
			var first *recorder
			clients.Go(func() { first = b.do(t.Context(), b.request(method, "/video", fields...)) })
			synctest.Wait()
			b.purge(purged.Purge{Kind: purged.URL, Host: "a.test", Name: "/video"})
			clients.Wait()
			if got := first.sentHeader.Get("Cache-Status"); !strings.HasSuffix(got, "detail=purged") {
				t.Errorf("%s: Cache-Status %q, want detail=purged", method, got)
			}
			if got := b.getRange("bytes=0-9").sentHeader.Get("Cache-Status"); !strings.Contains(got, "stored") {
				t.Errorf("%s: the next request has Cache-Status %q, want it stored", method, got)
			}
		})
	}
}

// nginx sends Accept-Ranges only with a 200.
func TestFileFirstFetchedInPartOffersRanges(t *testing.T) {
	for _, size := range []int64{100, 2 * sliceBytes} {
		synctest.Test(t, func(t *testing.T) {
			b, o := newRangeFixture(t, size, false)
			b.setOrigin(func(r *http.Request) (*http.Response, error) {
				resp, err := o.respond(r)
				resp.Header.Del("Accept-Ranges")
				return resp, err
			})
			b.getRange("bytes=0-9")
			for _, state := range []string{"fresh", "revalidated"} {
				if got := b.get("/video", "").sentHeader["Accept-Ranges"]; !slices.Equal(got, []string{"bytes"}) {
					t.Errorf("%d bytes, %s: Accept-Ranges %q, want bytes", size, state, got)
				}
				time.Sleep(90 * time.Second)
			}
		})
	}
}

func TestStoredContentRangeGoesOnlyWithTheWholeBody(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setOrigin(scriptedResponse([]byte("200\nCache-Control: max-age=60\nContent-Range: items 0-9/50\n\n0123456789")))
		b.getFile()
		for value, want := range map[string]string{
			"": "items 0-9/50", "bytes=2-3": "bytes 2-3/10", "bytes=20-": "bytes */10",
		} {
			got := b.getFile(message.Field{"range", value}).sentHeader["Content-Range"]
			if !slices.Equal(got, []string{want}) {
				t.Errorf("Range %q: Content-Range %q, want only %q", value, got, want)
			}
		}
	})
}

func TestChecksumOfAPartIsNotSentWithTheWholeFile(t *testing.T) {
	for size, want := range map[int64]string{100: "of the first response", 2 * sliceBytes: ""} {
		synctest.Test(t, func(t *testing.T) {
			b, o := newRangeFixture(t, size, false)
			b.setOrigin(func(r *http.Request) (*http.Response, error) {
				resp, err := o.respond(r)
				resp.Header.Set("Content-Md5", "of the first response")
				return resp, err
			})
			b.getRange("bytes=0-9")
			if got := b.get("/video", "").sentHeader.Get("Content-Md5"); got != want {
				t.Errorf("%d bytes: Content-MD5 %q, want %q", size, got, want)
			}
		})
	}
}
