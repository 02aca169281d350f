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
				if guests.Load() != guestRefusalsMax {
					t.Errorf("%s, %q: %d guest fetches, want %d", name, refusal, guests.Load(), guestRefusalsMax)
				}
				b.visit("/news/1", sessionCookie)
				b.visit("/news/1", sessionCookie)
				other := b.request("GET", "/api/items/19", sessionCookie)
				other.Client = netip.MustParseAddrPort("192.0.2.8:1")
				b.do(t.Context(), other)
				synctest.Wait()
				if guests.Load() != guestRefusalsMax+2 {
					t.Errorf("%s, %q: another folder or visitor has no guest fetch", name, refusal)
				}
			})
		}
	}
}

func TestGalleryThatLoadsAtOnceCausesFewRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		guests := b.splitByCookie(imageWith("photo"), scriptedResponse([]byte("403\nX-Delay: 1s\n\n")))
		for range 2 {
			var images sync.WaitGroup
			for i := range 30 {
				images.Go(func() { b.do(t.Context(), b.request("GET", fmt.Sprintf("/album/%d.png", i), sessionCookie)) })
			}
			images.Wait()
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if trials := len(b.cache.guests.mu.trials); guests.Load() != guestRefusalsMax || trials != 0 {
			t.Errorf("%d guest fetches and %d trials left, want %d and none", guests.Load(), trials, guestRefusalsMax)
		}
	})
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
