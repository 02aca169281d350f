package cache

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

// imageWith responds like a web server that gives its files a plain max-age.
func imageWith(body string, header ...string) originFunc {
	lines := []string{"200", "Content-Type: image/png", "Cache-Control: max-age=60", "Last-Modified: {date-1h}"}
	return scriptedResponse([]byte(strings.Join(append(lines, header...), "\n") + "\n\n" + body))
}

// withPublicFolder runs a test with a cache that has proved the PNG files in /uploads/ to be public.
func withPublicFolder(t *testing.T, test func(t *testing.T, b *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		b.setOrigin(imageWith("logo"))
		b.visit("/uploads/logo.png", analyticsCookie)
		b.visit("/uploads/logo.png", analyticsCookie)
		b.wantOriginRequests(3)
		test(t, b)
	})
}

func TestFileInAPublicFolderIsFetchedOnce(t *testing.T) {
	withPublicFolder(t, func(t *testing.T, b *fixture) {
		guests := b.splitByCookie(imageWith("for ann"), imageWith("for all"))
		for range 2 { // a miss, and a revalidation
			if got := b.visit("/uploads/1.png", analyticsCookie).body.String(); got != "for all" {
				t.Errorf("got %q, want the guests' file", got)
			}
			wantCacheStatus(t, b.visit("/uploads/1.png", sessionCookie), "hit;")
			b.wantOriginRequests(1)
			time.Sleep(61 * time.Second)
		}
		if guests.Load() != 2 {
			t.Errorf("%d requests without cookies, want 2", guests.Load())
		}
	})
}

func TestGuestWhoGetsAVisitorsFileProvesItsFolder(t *testing.T) {
	for guestsFile, want := range map[string]string{"logo": "stored", "another logo": "detail=cookie"} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, route.Host{}, false)
			b.splitByCookie(imageWith("logo"), imageWith(guestsFile))
			b.visit("/uploads/logo.png", analyticsCookie)
			b.visit("/uploads/logo.png")
			wantCacheStatus(t, b.visit("/uploads/1.png", analyticsCookie), want)
		})
	}
}

func TestWhoDoesNotStartAsAGuest(t *testing.T) {
	for name, c := range map[string]struct {
		target string
		field  message.Field
	}{
		"a subfolder":       {"/uploads/private/1.png", analyticsCookie},
		"another extension": {"/uploads/1.pdf", analyticsCookie},
		"a login":           {"/uploads/1.png", sessionCookie},
		"a key":             {"/uploads/1.png", message.Field{"x-api-key", "ann"}},
		"a token":           {"/uploads/1.png", message.Field{"authorization", "Bearer ann"}},
		"a link":            {"/uploads/1.png", message.Field{"accept", "text/html,*/*"}},
		"no-store":          {"/uploads/1.png", message.Field{"cache-control", "no-store"}},
	} {
		withPublicFolder(t, func(t *testing.T, b *fixture) {
			guests := b.splitByCookie(imageWith("for ann"), imageWith("for all"))
			if got := b.visit(c.target, analyticsCookie, c.field).body.String(); got != "for ann" || guests.Load() != 0 {
				t.Errorf("%s: got %q after %d guest fetches, want ann's file after none", name, got, guests.Load())
			}
		})
	}
}

func TestAnythingButAStaticFileEndsAProof(t *testing.T) {
	for name, toGuests := range map[string]originFunc{
		"403":              scriptedResponse([]byte("403\n\n")),
		"404":              scriptedResponse([]byte("404\n\n")),
		"500":              scriptedResponse([]byte("500\n\n")),
		"login page":       pageWith("log in", "Last-Modified: {date-1h}"),
		"generated image":  scriptedResponse([]byte("200\nContent-Type: image/png\nCache-Control: max-age=60\n\nblurred")),
		"varies by cookie": imageWith("blurred", "Vary: Cookie"),
		"reset":            func(*http.Request) (*http.Response, error) { return nil, message.ErrBrokenResponse },
	} {
		withPublicFolder(t, func(t *testing.T, b *fixture) {
			guests := b.splitByCookie(imageWith("for ann"), toGuests)
			for i := range 10 {
				if got := b.visit(fmt.Sprintf("/uploads/%d.png", i), analyticsCookie).body.String(); got != "for ann" {
					t.Errorf("%s: got %q, want ann's file", name, got)
				}
			}
			if guests.Load() != 1 {
				t.Errorf("%s: %d guest fetches, want 1", name, guests.Load())
			}
			if b.visit("/uploads/0.png").body.String() == "for ann" {
				t.Errorf("%s: a guest got ann's file", name)
			}
		})
	}
}

func TestVisitorWaitsOnlyOnceForASilentOrigin(t *testing.T) {
	withPublicFolder(t, func(t *testing.T, b *fixture) {
		b.setOrigin(func(*http.Request) (*http.Response, error) { return nil, os.ErrDeadlineExceeded })
		if got := b.visit("/uploads/1.png", analyticsCookie).status; got < http.StatusInternalServerError {
			t.Errorf("status %d, want an error", got)
		}
		b.wantOriginRequests(1)
	})
}

func TestBrokenLinkKeepsAProof(t *testing.T) {
	withPublicFolder(t, func(t *testing.T, b *fixture) {
		b.origin.handlers["/uploads/missing.png"] = scriptedResponse([]byte("404\n\n"))
		for range 5 {
			b.visit("/uploads/missing.png", analyticsCookie)
		}
		b.wantOriginRequests(1 + 5)
		wantCacheStatus(t, b.visit("/uploads/1.png", analyticsCookie), "stored")
	})
}

func TestGuestsBodyIsResumedAsAGuest(t *testing.T) {
	withPublicFolder(t, func(t *testing.T, b *fixture) {
		var requests atomic.Int32
		guest := b.request("GET", "/uploads/1.png")
		b.setOrigin(func(r *http.Request) (*http.Response, error) {
			if r.Header.Get("Cookie") != "" {
				t.Error("the origin got a cookie")
			}
			if requests.Add(1) == 1 {
				return imageWith("begin", `Etag: "1"`, "X-Cut: 1")(r)
			}
			const header = "206\nEtag: \"1\"\nContent-Range: bytes 5-104/105\n\n"
			return scriptedResponse([]byte(header + strings.Repeat("a", 100)))(r)
		})
		resp, _, err := b.cache.fetchAndJudge(t.Context(), guest, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		b.cache.newFill(b.request("GET", "/uploads/1.png", sessionCookie), 0).upstream.makeResumable(t.Context(), resp)
		defer resp.Body.Close()
		if body, err := io.ReadAll(resp.Body); len(body) != 105 || err != nil {
			t.Errorf("got %d bytes and %v, want 105", len(body), err)
		}
	})
}
