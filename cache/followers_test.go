package cache

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/request/message"
)

// Followers are served from a fill: HEAD and 304 when the header arrives, a range when its bytes do.
func TestFollowersWithHeadConditionsAndRanges(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		body, in := io.Pipe()
		b.origin.handlers[""] = originResponse(200, body, 8, "Cache-Control", "max-age=60", "ETag", `"1"`)
		var wg sync.WaitGroup
		wg.Go(func() { b.do(context.Background(), b.request("GET", "/a")) })
		_, _ = in.Write([]byte("half"))
		synctest.Wait()
		head := b.do(context.Background(), b.request("HEAD", "/a"))
		same := b.do(context.Background(), b.request("GET", "/a", message.Field{"if-none-match", `"1"`}))
		first := b.do(context.Background(), b.request("GET", "/a", message.Field{"range", "bytes=1-2"}))
		if head.status != 200 || head.sentHeader.Get("Content-Length") != "8" || head.body.Len() > 0 ||
			same.status != 304 || first.status != 206 || first.body.String() != "al" {
			t.Error(head.status, head.sentHeader, same.status, first.status, first.body.String())
		}
		var last *recorder
		wg.Go(func() { last = b.do(context.Background(), b.request("GET", "/a", message.Field{"range", "bytes=-2"})) })
		synctest.Wait()
		_, _ = in.Write([]byte("full"))
		_ = in.Close()
		wg.Wait()
		if last.status != 206 || last.body.String() != "ll" || b.origin.requests != 1 {
			t.Error(last.status, last.body.String(), b.origin.requests)
		}
	})
}

// A follower with Authorization gets the response only if it allows sharing (RFC 9111 3.5).
func TestCollapseWithAuthorization(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		control := "max-age=60"
		b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
			time.Sleep(time.Second)
			body := "for all"
			if r.Header.Get("Authorization") != "" {
				body = "for one"
			}
			return originResponse(200, bytes.NewReader([]byte(body)), 7, "Cache-Control", control, "ETag", `"`+body+`"`)(r)
		}
		for _, want := range []string{"for one", "for all"} {
			b.do(context.Background(), b.request("GET", "/a")) // stores a response, which then goes stale
			time.Sleep(61 * time.Second)
			b.origin.requests = 0
			var plain, authorized *recorder
			var wg sync.WaitGroup
			wg.Go(func() { plain = b.do(context.Background(), b.request("GET", "/a")) })
			synctest.Wait()
			wg.Go(func() {
				authorized = b.do(context.Background(), b.request("GET", "/a", message.Field{"authorization", "Basic eDp5"}))
			})
			wg.Wait()
			if plain.body.String() != "for all" || authorized.body.String() != want {
				t.Errorf("%s: %q and %q", control, plain.body.String(), authorized.body.String())
			}
			control = "public, max-age=60"
			time.Sleep(61 * time.Second)
		}
	})
}

// A private slice may concern only its client. It is not stored, and the other slices stay.
func TestPrivateSliceIsNotStored(t *testing.T) {
	withAndWithoutDisk(t, func(t *testing.T, disk bool) {
		b, o := newRangeFixture(t, 3<<20, disk)
		b.getRange("bytes=0-9")
		b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
			resp, err := o.respond(r)
			resp.Header.Set("Cache-Control", "private")
			return resp, err
		}
		w := b.getRange("bytes=2000000-2000009")
		if w.status != 206 || !bytes.Equal(w.body.Bytes(), o.bytes(2000000, 10)) || b.cache.stats.SlicesVoid.Load() != 0 {
			t.Error(w.status, w.sentHeader, b.cache.stats.SlicesVoid.Load())
		}
		for range 2 {
			o.requestedRanges = nil
			if b.getRange("bytes=2000000-2000009"); !slices.Contains(o.requestedRanges, "bytes=2000000-2000009") {
				t.Errorf("the origin got %q, want the client's own request", o.requestedRanges)
			}
		}
	})
}

// Each key has one background revalidation at a time (RFC 5861 3), whether it succeeds or fails.
func TestOneBackgroundRevalidationPerKey(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		var status, requests atomic.Int32
		status.Store(200)
		b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
			requests.Add(1)
			time.Sleep(2 * time.Second)
			return originResponse(int(status.Load()), bytes.NewReader([]byte("ok")), 2, "Cache-Control", "max-age=9, stale-while-revalidate=600, stale-if-error=600", "ETag", `"1"`)(r)
		}
		b.do(context.Background(), b.request("GET", "/a"))
		b.do(context.Background(), b.request("GET", "/b"))
		for round, next := range []int32{503, 304, 200} {
			requests.Store(0)
			status.Store(next)
			time.Sleep(15 * time.Second)
			began := time.Now()
			var wg sync.WaitGroup
			for i := range 100 {
				target := []string{"/a", "/b"}[i%2]
				wg.Go(func() {
					time.Sleep(time.Duration(i) * time.Millisecond)
					if w := b.do(context.Background(), b.request("GET", target)); w.body.String() != "ok" || w.aborted {
						t.Error(w.status, w.sentHeader)
					}
				})
			}
			wg.Wait()
			if d := time.Since(began); d > time.Second {
				t.Errorf("round %d: clients waited, %v in all", round, d)
			}
			time.Sleep(5 * time.Second)
			if n := requests.Load(); n != 2 {
				t.Errorf("round %d: %d requests for two targets", round, n)
			}
		}
		if n := b.cache.stats.Background.Load(); n != 6 {
			t.Errorf("%d revalidations behind stale answers are counted", n)
		}
	})
}

func TestFollowerIsSparedItsLeadersLargeHeader(t *testing.T) {
	t.Run("not sent", func(t *testing.T) { testFollowerIsSpared(t, message.ErrHeaderTooLarge) })
	t.Run("GOAWAY", func(t *testing.T) { testFollowerIsSpared(t, message.ErrRiskyRequest) })
}

func testFollowerIsSpared(t *testing.T, leadersError error) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setOrigin(func(r *http.Request) (*http.Response, error) {
			time.Sleep(time.Second)
			if r.Header.Get("X-Large") != "" {
				return nil, leadersError
			}
			return originResponse(200, http.NoBody, 0, "Cache-Control", "max-age=60")(r)
		})
		var clients sync.WaitGroup
		large := message.Field{Name: "x-large", Value: "1"}
		leader := b.startGet(&clients, new(recorder), "/a", large)
		alike := b.startGet(&clients, new(recorder), "/a", large)
		follower := b.startGet(&clients, new(recorder), "/a")
		clients.Wait()
		if follower.status != http.StatusOK {
			t.Errorf("the follower got %d, want 200", follower.status)
		}
		if leader.status < 400 || alike.status < 400 {
			t.Errorf("the requests with a large header got %d and %d, want errors", leader.status, alike.status)
		}
	})
}
