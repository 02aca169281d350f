package cache

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cache/store"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// contentOrigin serves body with net/http's own ranges and conditions.
func contentOrigin(body []byte, cacheControl string) originFunc {
	return func(r *http.Request) (*http.Response, error) {
		w := httptest.NewRecorder()
		w.Header().Set("Cache-Control", cacheControl)
		w.Header().Set("Etag", `"1"`)
		http.ServeContent(w, r, "a.zip", time.Time{}, bytes.NewReader(body))
		return w.Result(), nil
	}
}

func TestPrivateRangeIsRequestedOnce(t *testing.T) {
	for _, c := range []struct {
		size     int64
		value    string
		other    message.Field
		status   int
		from, to int64
	}{
		{1000, "10-19", message.Field{"if-match", `"1"`}, 206, 10, 20},
		{1000, "10-19", message.Field{"if-range", `"0"`}, 200, 0, 1000},
		{1000, "10-19", message.Field{"if-none-match", `"1"`}, 304, 0, 0},
		{1000, "-10", message.Field{}, 206, 990, 1000},
		{1000, "5-6,0-1", message.Field{}, 200, 0, 1000},
		{1000, "1000-", message.Field{}, 416, 0, 0},
		{4 << 20, "1500000-", message.Field{"if-range", `"1"`}, 206, 1500000, 4 << 20},
		{4 << 20, "5-2500000", message.Field{}, 206, 5, 2500001},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, body := newFixture(t, route.Host{}, false), uniqueBody("private", c.size)
			b.origin.handlers[""] = contentOrigin(body, "private")
			w := b.do(t.Context(), b.request("GET", "/", message.Field{"range", "bytes=" + c.value}, c.other))
			if w.status != c.status || !bytes.Equal(w.body.Bytes(), body[c.from:c.to]) || b.origin.requests != 1 ||
				c.status == 206 && w.sentHeader.Get("Content-Range") != contentRange(c.from, c.to-c.from, c.size) {
				t.Errorf("%v: status %d, %d bytes, %d requests, %v", c, w.status, w.body.Len(), b.origin.requests, w.sentHeader)
			}
		})
	}
}

// getConcurrently sends n concurrent requests to an origin that takes a second to respond. It returns
// how often the origin sent each status.
func (b *fixture) getConcurrently(n int, origin originFunc, want string) (statuses map[int]int) {
	var mu sync.Mutex
	statuses = map[int]int{}
	b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
		time.Sleep(time.Second)
		resp, err := origin(r)
		mu.Lock()
		defer mu.Unlock()
		statuses[resp.StatusCode]++
		return resp, err
	}
	var clients sync.WaitGroup
	for range n {
		clients.Go(func() {
			if w := b.do(b.t.Context(), b.request("GET", "/")); w.body.String() != want {
				b.t.Errorf("got %d %q, want %q", w.status, w.body.String(), want)
			}
		})
	}
	clients.Wait()
	return statuses
}

func TestEarlyErrorDoesNotStopCollapsing(t *testing.T) {
	for _, early := range []string{"404", "403", "404\nCache-Control: no-store"} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, route.Host{}, false)
			b.getConcurrently(1, scriptedResponse([]byte(early+"\n\nnot yet")), "not yet")
			if got := b.getConcurrently(50, contentOrigin([]byte("segment"), "max-age=60"), "segment"); got[200] != 1 {
				t.Errorf("after %q the origin sent %v", early, got)
			}
		})
	}
}

func TestWaitingClientsRevalidate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		for _, bodies := range []int{1, 0} {
			if got := b.getConcurrently(20, contentOrigin([]byte("page"), "no-cache"), "page"); got[200] != bodies || got[304] != 20-bodies {
				t.Errorf("the origin sent %v, want %d bodies and 304 otherwise", got, bodies)
			}
		}
	})
}

func TestUnsharedFetchEndsWithItsClient(t *testing.T) {
	for _, f := range []message.Field{{"authorization", "Bearer x"}, {"accept", "text/event-stream"}, {"cache-control", "no-store"}} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, route.Host{}, false)
			b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
				<-r.Context().Done()
				return nil, r.Context().Err()
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			b.do(ctx, b.request("GET", "/", f))
			if synctest.Wait(); b.cache.stats.Fills.Load() != 0 {
				t.Errorf("with %v the fetch outlives its client", f)
			}
		})
	}
}

func TestMovedFileIsNoticedBeforeTheHeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		b.origin.handlers[""] = contentOrigin(uniqueBody("game", 3<<20), "max-age=60")
		b.do(t.Context(), b.request("GET", "/", message.Field{"range", "bytes=0-99"}))
		synctest.Wait()
		b.origin.handlers[""] = scriptedResponse([]byte("302\nLocation: /mirror\n\n"))
		if w := b.do(t.Context(), b.request("GET", "/")); w.status != 302 || w.aborted {
			t.Errorf("status %d, aborted %v", w.status, w.aborted)
		}
	})
}

func TestLate304DoesNotUpdateNewerResponse(t *testing.T) {
	withAndWithoutDisk(t, func(t *testing.T, disk bool) {
		b := newFixture(t, route.Host{}, disk)
		b.origin.handlers[""] = scriptedResponse([]byte("200\nCache-Control: no-cache\nEtag: \"old\"\n\nold"))
		b.do(t.Context(), b.request("GET", "/"))
		synctest.Wait()
		// The second client waits for the first, then revalidates alone. The third overtakes it.
		b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
			if r.Header.Get("Test-Third") != "" {
				return scriptedResponse([]byte("200\nCache-Control: max-age=60\nEtag: \"new\"\n\nnew"))(r)
			}
			time.Sleep(2 * time.Second)
			return scriptedResponse([]byte("304\n\n"))(r)
		}
		var clients sync.WaitGroup
		for range 2 {
			clients.Go(func() { b.do(t.Context(), b.request("GET", "/")) })
		}
		time.Sleep(3 * time.Second)
		b.do(t.Context(), b.request("GET", "/", message.Field{"test-third", "1"}))
		clients.Wait()
		if w := b.do(t.Context(), b.request("GET", "/")); w.sentHeader.Get("Etag") != `"new"` || w.body.String() != "new" {
			t.Errorf("body %q has ETag %s", w.body.String(), w.sentHeader.Get("Etag"))
		}
	})
}

func TestShortChunkedPartIsAborted(t *testing.T) {
	for _, control := range []string{"private", "max-age=60"} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, route.Host{}, false)
			b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
				resp, err := contentOrigin(make([]byte, 100), control)(r)
				resp.Header.Del("Content-Length")
				resp.ContentLength, resp.Body = -1, io.NopCloser(strings.NewReader("short"))
				return resp, err
			}
			w := b.do(t.Context(), b.request("GET", "/", message.Field{"range", "bytes=0-49"}))
			if synctest.Wait(); !w.aborted || b.cache.stats.Stored.Load() != 0 {
				t.Errorf("%s: %q, aborted %v, %d stored", control, w.body.String(), w.aborted, b.cache.stats.Stored.Load())
			}
		})
	}
}

type unwritableStore struct{ Store }

func (unwritableStore) Create(store.Key, store.Meta) (store.Writer, error) {
	return nil, store.ErrBroken
}

func TestRangeWithUnwritableStore(t *testing.T) {
	for _, size := range []int64{1000, 3 << 20} {
		synctest.Test(t, func(t *testing.T) {
			b, body := newFixture(t, route.Host{}, false, func(s Store) Store { return unwritableStore{s} }), uniqueBody("a", size)
			b.origin.handlers[""] = contentOrigin(body, "max-age=60")
			w := b.do(t.Context(), b.request("GET", "/", message.Field{"range", "bytes=10-19"}))
			if w.status != 206 || w.sentHeader.Get("Content-Range") != contentRange(10, 10, size) || !bytes.Equal(w.body.Bytes(), body[10:20]) {
				t.Errorf("size %d: status %d, %d bytes, %v", size, w.status, w.body.Len(), w.sentHeader)
			}
		})
	}
}
