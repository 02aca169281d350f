package cache

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cache/guest"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// visit sends a GET, and waits for the fetches that follow it.
func (b *fixture) visit(target string, fields ...message.Field) *recorder {
	defer synctest.Wait()
	return b.do(b.t.Context(), b.request("GET", target, fields...))
}

func TestRefusalsStopAVisitorsGuestFetches(t *testing.T) {
	members := map[string]originFunc{"stated TTL": pageWith("page"), "guessed TTL": staticFile("file")}
	for name, member := range members {
		for _, refusal := range []string{"401", "404", "302\nLocation: /login"} {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t, route.Host{}, false)
				guests := b.splitByCookie(member, scriptedResponse([]byte(refusal+"\n\n")))
				for i := range 40 {
					b.visit(fmt.Sprint("/api/items/", i/2), sessionCookie)
				}
				if guests.Load() != guest.RefusalsMax {
					t.Errorf("%s, %q: %d guest fetches, want %d", name, refusal, guests.Load(), guest.RefusalsMax)
				}
				b.visit("/news/1", sessionCookie)
				b.visit("/news/1", sessionCookie)
				other := b.request("GET", "/api/items/19", sessionCookie)
				other.Client = netip.MustParseAddrPort("192.0.2.8:1")
				b.do(t.Context(), other)
				synctest.Wait()
				if guests.Load() != guest.RefusalsMax+2 {
					t.Errorf("%s, %q: another folder or visitor has no guest fetch", name, refusal)
				}
			})
		}
	}
}

func TestGalleryThatLoadsAtOnce(t *testing.T) {
	const images = 30
	for name, c := range map[string]struct {
		toGuests originFunc
		want     int64
	}{
		"private": {scriptedResponse([]byte("403\n\n")), guest.RefusalsMax},
		"public":  {staticFile("photo"), images},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, route.Host{}, false)
			guests := b.splitByCookie(staticFile("photo"), func(r *http.Request) (*http.Response, error) {
				time.Sleep(time.Second)
				return c.toGuests(r)
			})
			for range 2 {
				var page sync.WaitGroup
				for i := range images {
					page.Go(func() { b.do(t.Context(), b.request("GET", fmt.Sprint("/album/", i), sessionCookie)) })
				}
				page.Wait()
			}
			synctest.Sleep(4 * time.Second) // rounds of 3, 6, 12 and 9
			if idle := b.cache.trials.Idle(); guests.Load() != c.want || !idle {
				t.Errorf("%s: %d guest fetches, want %d; the trials have ended: %t", name, guests.Load(), c.want, idle)
			}
		})
	}
}

func TestFailureThatOnlyGuestsGetPausesTheirFetches(t *testing.T) {
	for name, failure := range map[string]originFunc{
		"429":   scriptedResponse([]byte("429\n\n")),
		"503":   scriptedResponse([]byte("503\n\n")),
		"reset": func(*http.Request) (*http.Response, error) { return nil, errors.New("reset") },
	} {
		for _, afterNotModified := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t, route.Host{}, false)
				member := pageWith("page")
				if afterNotModified {
					b.setOrigin(pageWith("page", `Etag: "1"`))
					b.getFile()
					time.Sleep(11 * time.Second)
					member = scriptedResponse([]byte("304\nCache-Control: max-age=10\n\n"))
				}
				guests := b.splitByCookie(member, failure)
				for range 30 {
					if w := b.getFile(analyticsCookie); w.body.String() != "page" {
						t.Fatalf("%s: the visitor got %d %q", name, w.status, &w.body)
					}
				}
				if guests.Load() != 1 {
					t.Errorf("%s, after a 304: %t: %d guest fetches, want 1", name, afterNotModified, guests.Load())
				}
				time.Sleep(guestRetryInterval)
				b.splitByCookie(member, pageWith("page"))
				b.getFile(analyticsCookie)
				wantCacheStatus(t, b.getFile(analyticsCookie), "hit;")
			})
		}
	}
}

// The leader stands for another node's guest fetch, which this node runs like any request.
func TestFollowerIsSparedTheFailureOfAGuestFetch(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.splitByCookie(pageWith("page"), func(*http.Request) (*http.Response, error) {
			time.Sleep(time.Second)
			return nil, errors.New("reset")
		})
		guest := b.request("GET", "/a")
		guest.FollowsSuccess = true
		var leader sync.WaitGroup
		leader.Go(func() { b.do(t.Context(), guest) })
		synctest.Wait()
		if w := b.visit("/a", analyticsCookie); w.body.String() != "page" {
			t.Errorf("the follower got %d %q, want the page", w.status, &w.body)
		}
		leader.Wait()
	})
}
