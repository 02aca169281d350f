package cache

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cache/store"
	"edgecdn/internal/buffers"
	"edgecdn/request/route"
)

// A HEAD miss gets the header of a GET without waiting for the body, which is then stored.
func TestHeadStartsAFill(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		body, in := io.Pipe()
		b.origin.handlers[""] = originResponse(200, body, 8, "Cache-Control", "max-age=60", "ETag", `"1"`)
		head := b.do(context.Background(), b.request("HEAD", "/a"))
		if head.status != 200 || head.sentHeader.Get("Content-Length") != "8" || head.body.Len() > 0 {
			t.Error(head.status, head.sentHeader)
		}
		go func() { _, _ = in.Write([]byte("halffull")); _ = in.Close() }()
		if get := b.do(context.Background(), b.request("GET", "/a")); get.body.String() != "halffull" || b.origin.requests != 1 {
			t.Error(get.status, get.body.String(), b.origin.requests)
		}
	})
}

// Concurrent requests share one fetch. If its response is unstorable, each HEAD is passed through.
func TestHeadsCollapse(t *testing.T) {
	for control, want := range map[string]int{"max-age=60": 1, "private": 100} {
		withFixture(t, func(t *testing.T, b *fixture) {
			gets := 0
			b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
				time.Sleep(time.Second)
				b.origin.mu.Lock()
				defer b.origin.mu.Unlock()
				if r.Method == http.MethodGet {
					gets++
				}
				return originResponse(200, bytes.NewReader([]byte("body")), 4, "Cache-Control", control, "Content-Length", "4")(r)
			}
			var wg sync.WaitGroup
			for range 100 {
				wg.Go(func() {
					w := b.do(context.Background(), b.request("HEAD", "/a"))
					if w.status != 200 || w.body.Len() > 0 || w.sentHeader.Get("Content-Length") != "4" {
						t.Error(w.status, w.sentHeader, w.body.Len())
					}
				})
			}
			wg.Wait()
			if b.origin.requests != want || gets != 1 {
				t.Errorf("%s: %d requests, %d of them GET", control, b.origin.requests, gets)
			}
		})
	}
}

// newLargeBodyFixture returns a fixture with a large disk, and an origin that ignores Range and has a
// body over bytesWithoutReadersMax.
func newLargeBodyFixture(t *testing.T, etag string) (*fixture, *rangeOrigin) {
	b := newFixtureWithDisk(t, route.Host{}, store.DiskConfig{Path: t.TempDir(), Bytes: 4 << 30})
	o := &rangeOrigin{size: bytesWithoutReadersMax + 16<<20, etag: etag, noRanges: true}
	b.origin.handlers[""] = o.respond
	return b, o
}

// A HEAD fetches little of a large body: nothing if it is unstorable, one slice if it can be sliced,
// and otherwise it stops if more than bytesWithoutReadersMax remains.
func TestHeadDoesNotFetchLargeBody(t *testing.T) {
	for _, tt := range []struct {
		name   string
		fields []string // override the origin's headers
		served int64
	}{
		{"private", []string{"Cache-Control", "private"}, 0},
		{"slices", nil, sliceBytes + buffers.Size},
		{"whole", []string{"Accept-Ranges", "none"}, buffers.Size},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, o := newLargeBodyFixture(t, `"v1"`)
				b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
					resp, err := o.respond(r)
					for i := 0; i < len(tt.fields); i += 2 {
						resp.Header.Set(tt.fields[i], tt.fields[i+1])
					}
					// Virtual time advances only when all goroutines block, so the client has left
					// before the first read returns.
					body := resp.Body
					resp.Body = io.NopCloser(readerFunc(func(p []byte) (int, error) {
						time.Sleep(time.Millisecond)
						return body.Read(p)
					}))
					return resp, err
				}
				w := b.do(context.Background(), b.request("HEAD", "/video"))
				synctest.Sleep(time.Second) // let the fill read as much as it wants
				if w.status != 200 || w.sentHeader.Get("Content-Length") != fmt.Sprint(o.size) || w.aborted {
					t.Error(w.status, w.sentHeader, w.aborted)
				}
				if o.bytesServed > tt.served || b.cache.stats.Fills.Load() != 0 || b.cache.stats.Truncated.Load() != 0 {
					t.Errorf("%d bytes of the body were fetched, %d fills under way, %d broken off",
						o.bytesServed, b.cache.stats.Fills.Load(), b.cache.stats.Truncated.Load())
				}
			})
		})
	}
}

// An abandoned fetch cannot be joined while it is being cancelled.
func TestAbandonedFillIsNotJoined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixtureWithDisk(t, route.Host{}, store.DiskConfig{Path: t.TempDir(), Bytes: 4 << 30})
		gate := make(chan struct{})
		b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
			breaking := readerFunc(func([]byte) (int, error) { <-gate; return 0, io.ErrUnexpectedEOF })
			return originResponse(200, breaking, bytesWithoutReadersMax+1, "Cache-Control", "max-age=60")(r)
		}
		b.do(context.Background(), b.request("HEAD", "/a"))
		synctest.Wait()
		b.origin.handlers[""] = originResponse(200, bytes.NewReader([]byte("new")), 3, "Cache-Control", "max-age=60")
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if w := b.do(ctx, b.request("GET", "/a")); w.aborted || w.body.String() != "new" {
			t.Error(w.aborted, w.body.String())
		}
		close(gate)
	})
}

func TestHEADWithBodyChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, o := newRangeFixture(t, 100, false)
		b.wantContent("", o.bytes(0, 100))
		o.etag = `"v2"`
		head := b.request("HEAD", "/file")
		head.HasBody = true
		b.do(t.Context(), head)
		b.wantContent("", o.bytes(0, 100))
		if len(o.requestedRanges) != 2 {
			t.Errorf("the origin got %d requests, want one GET and the HEAD", len(o.requestedRanges))
		}
	})
}
