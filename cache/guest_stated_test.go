package cache

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/reason"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// pageWith responds with HTML that has a plain max-age, and more header lines.
func pageWith(body string, header ...string) originFunc {
	lines := append([]string{"200", "Content-Type: text/html", "Cache-Control: max-age=10"}, header...)
	return scriptedResponse([]byte(strings.Join(lines, "\n") + "\n\n" + body))
}

func wantCacheStatus(t *testing.T, w *recorder, want string) {
	t.Helper()
	if got := w.sentHeader.Get("Cache-Status"); !strings.Contains(got, want) {
		t.Errorf("got Cache-Status %q, want %q in it", got, want)
	}
}

func TestGuestsCopyKeepsUpWithAStatedTTL(t *testing.T) {
	for name, header := range map[string][]string{"without validators": nil, "with an ETag": {`Etag: "1"`}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t, route.Host{}, false)
				guests := b.splitByCookie(pageWith("page for ann", header...), pageWith("page for all", header...))
				wantCacheStatus(t, b.getFile(analyticsCookie), "detail=cookie")
				for round := range int64(3) {
					if got := b.getFile(analyticsCookie).body.String(); got != "page for ann" {
						t.Errorf("without a fresh copy, ann got %q, want her own page", got)
					}
					for _, w := range []*recorder{b.getFile(analyticsCookie), b.getFile()} {
						wantCacheStatus(t, w, "hit;")
						if w.body.String() != "page for all" || guests.Load() != round+1 {
							t.Errorf("got %q after %d guest fetches, want the guests' page after %d",
								&w.body, guests.Load(), round+1)
						}
					}
					time.Sleep(11 * time.Second)
				}
			})
		})
	}
}

func TestRareURLGetsNoGuestFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		guests := b.splitByCookie(pageWith("page"), pageWith("page"))
		for range 5 {
			b.getFile(sessionCookie)
			time.Sleep(21 * time.Second)
		}
		if guests.Load() != 0 {
			t.Errorf("%d guest fetches for a URL that is requested once in two TTLs, want none", guests.Load())
		}
	})
}

func TestRushWithCookiesSharesOneGuestFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		b.splitByCookie(pageWith("page for ann", "X-Delay: 1s"), pageWith("page for all", "X-Delay: 1s"))
		var rush sync.WaitGroup
		for i := range 30 {
			want := "page for all"
			if i == 0 {
				want = "page for ann"
			}
			rush.Go(func() {
				w := b.do(context.Background(), b.request("GET", "/file", message.Field{"cookie", fmt.Sprint("_ga=", i)}))
				if w.body.String() != want {
					t.Errorf("visitor %d got %q, want %q", i, &w.body, want)
				}
			})
			synctest.Wait()
		}
		rush.Wait()
		if err := b.origin.check("requests", "2", ""); err != nil {
			t.Error("want two requests:", err)
		}
	})
}

// Guests wait for a member's fetch, and guest fetches are paused before that fetch ends.
func TestGuestsShareOneFetchAfterAMembersResponse(t *testing.T) {
	for name, isStale := range map[string]bool{"a miss": false, "a revalidation": true} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, b *fixture) {
				unchanged := scriptedResponse([]byte("304\nCache-Control: max-age=10\nEtag: \"1\"\nX-Delay: 1s\n\n"))
				page := func(r *http.Request) (*http.Response, error) {
					if r.Header.Get("If-None-Match") != "" {
						return unchanged(r)
					}
					return pageWith("page", `Etag: "1"`, "X-Delay: 1s")(r)
				}
				guests := b.splitByCookie(page, page)
				if isStale {
					b.getFile()
					time.Sleep(11 * time.Second)
					guests.Store(0)
				}
				var rush sync.WaitGroup
				rush.Go(func() { b.do(t.Context(), b.request("GET", "/file", analyticsCookie)) })
				synctest.Wait()
				for range 10 {
					rush.Go(func() {
						if w := b.do(t.Context(), b.request("GET", "/file")); w.body.String() != "page" {
							t.Errorf("a guest got %d %q", w.status, &w.body)
						}
					})
				}
				synctest.Wait()
				b.cache.guests.Pause(b.request("GET", "/file"), guestInterval, reason.None)
				rush.Wait()
				if guests.Load() != 1 {
					t.Errorf("10 guests have caused %d requests, want 1", guests.Load())
				}
			})
		})
	}
}

func TestUnstorableGuestFetchPausesAndIsNamed(t *testing.T) {
	for _, c := range []struct {
		name   string
		guests originFunc
		pause  time.Duration
		cause  string
	}{
		{"another page", pageWith("please log in to see this page"), guestRetryInterval, "guests-differ"},
		{"404", scriptedResponse([]byte("404\nCache-Control: max-age=60\n\n")), guestInterval, "guests-differ"},
		{"403", scriptedResponse([]byte("403\n\n")), guestRefusalInterval, "guests-differ"},
		{"a session", pageWith("page for all", "Set-Cookie: a=1"), guestInterval, "guests-get-cookie"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t, route.Host{}, false)
				guests := b.splitByCookie(pageWith("page for ann"), c.guests)
				b.getFile(sessionCookie)
				b.getFile(sessionCookie)
				for range 9 {
					time.Sleep(c.pause / 10)
					w := b.getFile(sessionCookie)
					wantCacheStatus(t, w, "detail="+c.cause)
					if w.body.String() != "page for ann" || guests.Load() != 1 {
						t.Fatalf("got %q after %d guest fetches, want ann's page after one", &w.body, guests.Load())
					}
				}
				if why := b.cache.Explain(b.request("GET", "/file", sessionCookie)).Why; why.String() != c.cause {
					t.Errorf("Explain gives the reason %q, want %q", why, c.cause)
				}
				time.Sleep(c.pause / 5)
				b.getFile(sessionCookie)
				b.getFile(sessionCookie)
				if guests.Load() != 2 {
					t.Errorf("%d guest fetches after the pause, want 2", guests.Load())
				}
			})
		})
	}
}

func TestGuestFetchOfAFileDropsItsSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		const header = "200\nContent-Type: application/pdf\nCache-Control: max-age=60\n"
		b.splitByCookie(scriptedResponse([]byte(header+"\nfile")),
			scriptedResponse([]byte(header+"Set-Cookie: a=1\n\nfile")))
		b.getFile(sessionCookie)
		b.getFile(sessionCookie)
		w := b.getFile()
		wantCacheStatus(t, w, "hit;")
		if cookie := w.sentHeader.Get("Set-Cookie"); cookie != "" {
			t.Errorf("the stored file sets the cookie %q, want none", cookie)
		}
	})
}

func TestUnsharedResponseIsSentLikeAStoredOne(t *testing.T) {
	for _, c := range []struct {
		mediaType string
		request   message.Field
		status    int
		coding    string
	}{
		{"text/html", message.Field{"if-none-match", `"1"`}, http.StatusNotModified, ""},
		{"text/html", message.Field{"if-none-match", `"2"`}, http.StatusOK, ""},
		{"video/mp4", message.Field{"range", "bytes=5-9"}, http.StatusPartialContent, ""},
		{"text/css", message.Field{"accept-encoding", "gzip"}, http.StatusOK, "gzip"},
		{"text/html", message.Field{"accept-encoding", "gzip"}, http.StatusOK, ""},
		{"text/csv", message.Field{"accept-encoding", "gzip"}, http.StatusOK, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			var host route.Host
			host.Cache.Freshness = []route.Freshness{{Lifetime: time.Hour}}
			b := newFixture(t, host, false)
			response := "200\nEtag: \"1\"\nContent-Type: " + c.mediaType + "\n\n" + strings.Repeat("a", 2000)
			b.origin.handlers[""] = scriptedResponse([]byte(response))
			w := b.getFile(sessionCookie, c.request)
			wantCacheStatus(t, w, "detail=cookie")
			if coding := w.sentHeader.Get("Content-Encoding"); w.status != c.status || coding != c.coding {
				t.Errorf("%s with %v: got %d %q, want %d %q",
					c.mediaType, c.request, w.status, coding, c.status, c.coding)
			}
			if err := b.origin.check("requests", "1", ""); err != nil {
				t.Errorf("%s with %v: want one request: %v", c.mediaType, c.request, err)
			}
		})
	}
}
