package cache

// These tests run in a synctest bubble.

import (
	"bytes"
	"context"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

// Downloading a large file takes one origin request, even if the client is slow.
func TestDownloadIsOneRequest(t *testing.T) {
	if testing.Short() {
		t.Skip("moves large bodies")
	}
	withAndWithoutDisk(t, func(t *testing.T, disk bool) {
		size := int64(sliceThreshold + 5)
		b, o := newRangeFixture(t, size, disk)
		w := &recorder{header: http.Header{}, beforeWrite: func() { time.Sleep(50 * time.Millisecond) }}
		b.serve(context.Background(), w, b.request("GET", "/video"))
		if w.aborted || !bytes.Equal(w.body.Bytes(), o.bytes(0, size)) || len(o.requestedRanges) != 1 {
			t.Error(w.body.Len(), w.aborted, o.requestedRanges)
		}
		// A resumed download is one request too.
		o.requestedRanges = nil
		if w := b.do(context.Background(), b.request("GET", "/resumed", message.Field{"range", "bytes=7000000-"})); w.status != 206 ||
			!bytes.Equal(w.body.Bytes(), o.bytes(7e6, size-7e6)) || len(o.requestedRanges) != 1 {
			t.Error(w.status, w.body.Len(), o.requestedRanges)
		}
		// A client that leaves early releases the origin's response.
		ctx, cancel := context.WithCancel(context.Background())
		w = &recorder{header: http.Header{}, clientCtx: ctx}
		w.beforeWrite = func() {
			if w.body.Len() > 5<<20 {
				cancel()
			}
		}
		b.serve(ctx, w, b.request("GET", "/other"))
		time.Sleep(sourceUnusedTimeout + time.Second)
		if n := b.origin.bodies.openCount.Load(); n != 0 || !w.aborted {
			t.Errorf("%d bodies are open after the client has gone", n)
		}
	})
}

// A resumed download completes even if the origin restricts range requests.
func TestRangeRequestsAreRetried(t *testing.T) {
	const size = 6 << 20
	for name, restrict := range map[string]func(o *rangeOrigin, n int, r *http.Request) *http.Response{
		"busy": func(_ *rangeOrigin, n int, r *http.Request) *http.Response {
			if n%3 != 1 {
				return nil
			}
			resp, _ := originResponse([]int{429, 503}[n%2], http.NoBody, 0, "Retry-After", "2")(r)
			return resp
		},
		"replicas": func(o *rangeOrigin, n int, _ *http.Request) *http.Response {
			o.etag = []string{`"v1"`, `"v2"`}[n%2]
			return nil
		},
		"short": func(_ *rangeOrigin, _ int, r *http.Request) *http.Response {
			first, last, _ := strings.Cut(strings.TrimPrefix(r.Header.Get("Range"), "bytes="), "-")
			from, _ := strconv.Atoi(first)
			if to, _ := strconv.Atoi(last); to-from > 300_000 {
				r.Header.Set("Range", "bytes="+first+"-"+strconv.Itoa(from+299_999))
			}
			return nil
		},
		"whole": func(o *rangeOrigin, n int, _ *http.Request) *http.Response {
			o.noRanges = n > 0
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			withAndWithoutDisk(t, func(t *testing.T, disk bool) {
				b, o := newRangeFixture(t, size, disk)
				n := 0
				b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
					o.mu.Lock()
					resp := restrict(o, n, r)
					n++
					o.mu.Unlock()
					if resp != nil {
						return resp, nil
					}
					return o.respond(r)
				}
				w := b.getRange("bytes=10-")
				if w.status != 206 || w.aborted || !bytes.Equal(w.body.Bytes(), o.bytes(10, size-10)) {
					t.Error(w.status, w.body.Len(), w.aborted, o.requestedRanges)
				}
			})
		})
	}
}

// Requests are limited if the origin sends only a few bytes of each range.
func TestResponsesPerSliceAreBounded(t *testing.T) {
	withAndWithoutDisk(t, func(t *testing.T, disk bool) {
		b, o := newRangeFixture(t, 6<<20, disk)
		b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
			first, _, _ := strings.Cut(strings.TrimPrefix(r.Header.Get("Range"), "bytes="), "-")
			from, _ := strconv.Atoi(first)
			r.Header.Set("Range", "bytes="+first+"-"+strconv.Itoa(from+99))
			return o.respond(r)
		}
		w := b.getRange("bytes=10-1000000")
		time.Sleep(time.Minute)
		// The client may see the first fetch of the slice fail, and start a few more.
		if !w.aborted && w.status < 500 || len(o.requestedRanges) > 8*responsesPerSliceMax {
			t.Error(w.status, w.aborted, len(o.requestedRanges))
		}
	})
}

// liveStream sends a kilobyte every 100 ms and never ends.
func liveStream(*http.Request) (*http.Response, error) {
	return originResponse(200, readerFunc(func(p []byte) (int, error) {
		time.Sleep(100 * time.Millisecond)
		return min(len(p), 1<<10), nil
	}), -1, "Cache-Control", "max-age=5")(nil)
}

func TestLiveStreamEndsWithItsListeners(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.origin.handlers[""] = liveStream
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
		defer cancel()
		if w := b.do(ctx, b.request("GET", "/live")); w.body.Len() < 2<<20 {
			t.Error("a listener got no more than", w.body.Len())
		}
		time.Sleep(noReadersTimeout + time.Second)
		if n := b.origin.bodies.openCount.Load(); n != 0 {
			t.Error("the stream goes on without listeners")
		}
	})
}

func TestMaxBytesLimitsChunkedBody(t *testing.T) {
	withAndWithoutDisk(t, func(t *testing.T, disk bool) {
		host := route.Host{Cache: route.Cache{MaxBytes: 1e6}}
		b := newFixture(t, host, disk)
		body := randomBytes(3e6, 1)
		b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
			return originResponse(200, bytes.NewReader(body), -1, "Cache-Control", "max-age=60")(r)
		}
		for _, want := range []string{"edge; fwd=uri-miss; ttl=60", "edge; fwd=uri-miss; detail=hit-for-miss"} {
			w := b.do(context.Background(), b.request("GET", "/a"))
			if got := strings.TrimSuffix(w.sentHeader.Get("Cache-Status"), "; stored"); got != want || !bytes.Equal(w.body.Bytes(), body) {
				t.Errorf("%q, %d bytes", got, w.body.Len())
			}
		}
	})
}

func TestStoredBodyAboveMaxBytesIsNotFetchedAgain(t *testing.T) {
	for _, size := range []int64{1000, 1001, 3 << 20, sliceThreshold + 1} {
		for _, method := range []string{"GET", "HEAD"} {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t, route.Host{Cache: route.Cache{MaxBytes: 1000}}, true)
				o := &rangeOrigin{size: size, etag: `"v1"`}
				b.origin.handlers[""] = o.respond
				b.do(t.Context(), b.request("GET", "/video"))
				synctest.Sleep(61 * time.Second)
				before := o.bytesServed
				b.do(t.Context(), b.request(method, "/video"))
				b.wantRange(o, size-10, 10)
				if again := o.bytesServed - before; again != 0 {
					t.Errorf("%s of %d unchanged bytes: the origin sent %d again, want 0", method, size, again)
				}
			})
		}
	}
}

// No variant displaces another, even if they are fetched concurrently.
func TestAllVariantsAreKept(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
			time.Sleep(time.Duration(len(r.Header.Get("X-V"))) * time.Millisecond)
			return originResponse(200, bytes.NewReader([]byte("a")), 1, "Cache-Control", "max-age=60", "Vary", "X-V")(r)
		}
		const all = 300
		send := func(i int) *recorder {
			return b.do(context.Background(), b.request("GET", "/a", message.Field{"x-v", strconv.Itoa(i)}))
		}
		done := make(chan bool)
		for first := range 32 {
			go func() {
				for i := first; i < all; i += 32 {
					send(i)
				}
				done <- true
			}()
		}
		for range 32 {
			<-done
		}
		kept := 0
		for i := range all {
			r := b.request("GET", "/a", message.Field{"x-v", strconv.Itoa(i)})
			if hit, ok := b.cache.Lookup(r); ok {
				hit.Release()
				kept++
			}
		}
		if kept != all {
			t.Error(kept, "variants are kept")
		}
	})
}
