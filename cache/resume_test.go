package cache

import (
	"bytes"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/request/route"
)

const originPatience = time.Minute

// impatient makes an origin end a response that is not read for originPatience.
func impatient(respond originFunc) originFunc {
	return func(r *http.Request) (*http.Response, error) {
		resp, err := respond(r)
		body, lastRead := resp.Body, time.Now()
		resp.Body = io.NopCloser(readerFunc(func(p []byte) (int, error) {
			if time.Since(lastRead) > originPatience {
				return 0, io.ErrUnexpectedEOF
			}
			lastRead = time.Now()
			return body.Read(p)
		}))
		return resp, err
	}
}

// slowClient returns a client that pauses for longer than originPatience, at the start and after each 500 kB.
func slowClient() *recorder {
	w := &recorder{header: http.Header{}}
	nextPause := 0
	w.beforeWrite = func() {
		if w.body.Len() >= nextPause {
			nextPause += 500_000
			time.Sleep(2 * originPatience)
		}
	}
	return w
}

func TestFirstDownloadIsResumedOnlyWithItsOwnVersion(t *testing.T) {
	for name, tt := range map[string]struct {
		etag, laterETag string
		wantRequests    int
	}{
		"new version": {`"1"`, `"2"`, 2},
		"weak ETag":   {`W/"1"`, `W/"1"`, 1},
		"no ETag":     {"", "", 1},
	} {
		t.Run(name, func(t *testing.T) {
			withFullNode(t, func(t *testing.T, b *fixture, _ *rangeOrigin) {
				b.setOrigin(impatient(func(r *http.Request) (*http.Response, error) {
					b.setOrigin((&rangeOrigin{size: largeFileBytes, etag: tt.laterETag, seed: 1}).respond)
					return (&rangeOrigin{size: largeFileBytes, etag: tt.etag}).respond(r)
				}))
				w := slowClient()
				b.serve(t.Context(), w, b.request("GET", "/a"))
				synctest.Wait()
				if !w.aborted || !bytes.HasPrefix(patternBytes(0, largeFileBytes, 0), w.body.Bytes()) {
					t.Errorf("got %d bytes, aborted: %v; want an aborted part of the first version", w.body.Len(), w.aborted)
				}
				b.wantOriginRequests(tt.wantRequests)
			})
		})
	}
}

func TestDownloadWithoutRoomIsResumedWithItsOwnVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		first := impatient((&rangeOrigin{size: largeFileBytes, etag: `"1"`}).respond)
		b.setOrigin(first)
		want := patternBytes(0, largeFileBytes, 0)
		for i := range 2 {
			w := slowClient()
			b.serve(t.Context(), w, b.request("GET", "/a"))
			if w.aborted || !bytes.Equal(w.body.Bytes(), want) {
				t.Errorf("request %d: got %d bytes, aborted: %v; want the whole file", i, w.body.Len(), w.aborted)
			}
			b.do(t.Context(), b.request("GET", "/a")) // it leaves a mark, which the next request finds
		}
		b.setOrigin(func(r *http.Request) (*http.Response, error) {
			b.setOrigin((&rangeOrigin{size: largeFileBytes, etag: `"2"`, seed: 1}).respond)
			return first(r)
		})
		w := slowClient()
		b.serve(t.Context(), w, b.request("GET", "/a"))
		if !w.aborted || !bytes.HasPrefix(want, w.body.Bytes()) {
			t.Errorf("got %d bytes, aborted: %v; want an aborted part of the first version", w.body.Len(), w.aborted)
		}
	})
}

func TestResumingEndsWithoutProgress(t *testing.T) {
	withFullNode(t, func(t *testing.T, b *fixture, _ *rangeOrigin) {
		o := &rangeOrigin{size: largeFileBytes, etag: `"1"`}
		b.setOrigin(func(r *http.Request) (*http.Response, error) {
			resp, err := o.respond(r)
			resp.Body = io.NopCloser(io.MultiReader(io.LimitReader(resp.Body, 1000), errReader{}))
			return resp, err
		})
		if w := b.do(t.Context(), b.request("GET", "/a")); !w.aborted {
			t.Errorf("got %d bytes, want an aborted response", w.body.Len())
		}
		b.wantOriginRequests(2)
	})
}
