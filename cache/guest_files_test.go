package cache

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"edgecdn/request/route"
)

// imageWith responds like a web server that gives its files a plain max-age.
func imageWith(body string, header ...string) originFunc {
	lines := []string{"200", "Content-Type: image/png", "Cache-Control: max-age=60", "Last-Modified: {date-1h}"}
	return scriptedResponse([]byte(strings.Join(append(lines, header...), "\n") + "\n\n" + body))
}

// The origin sees each visitor's request once and with its cookies, whatever other files of the folder have done.
func TestOneURLProvesNothingAboutAnother(t *testing.T) {
	for known, other := range map[string]string{
		"/uploads/logo.png":    "/uploads/1.png",
		"/thumb.php?src=a.jpg": "/ajax.php?action=redeem",
		"/js/app.js?ver=1":     "/js/app.js?ver=2",
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, route.Host{}, false)
			b.setOrigin(imageWith("logo"))
			b.visit(known, analyticsCookie)
			b.visit(known, analyticsCookie)
			wantCacheStatus(t, b.visit(known, analyticsCookie), "hit;")
			b.wantOriginRequests(3)

			guests := b.splitByCookie(imageWith("for ann"), imageWith("for all"))
			if got := b.visit(other, analyticsCookie).body.String(); got != "for ann" || guests.Load() != 0 {
				t.Errorf("%s: got %q after %d guest fetches, want ann's file after none", other, got, guests.Load())
			}
			b.wantOriginRequests(1)
		})
	}
}

func TestGuestsBodyIsResumedAsAGuest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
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
