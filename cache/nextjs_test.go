package cache

import (
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

func TestLongLivedNextJSPageCausesOneWarning(t *testing.T) {
	const prerendered = "x-nextjs-prerender: 1\n"
	for name, c := range map[string]struct {
		header   string
		rules    []route.Freshness
		warnings int
	}{
		"a year":            {prerendered + "Cache-Control: s-maxage=31536000", nil, 1},
		"a day":             {prerendered + "Cache-Control: s-maxage=86400", nil, 0},
		"a short TTL":       {prerendered + "Cache-Control: s-maxage=31536000", []route.Freshness{{Lifetime: 10 * time.Second, Force: true}}, 0},
		"not stored":        {prerendered + "Cache-Control: private, max-age=31536000", nil, 0},
		"another framework": {"Cache-Control: s-maxage=31536000", nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log strings.Builder
				b := newFixture(t, route.Host{Cache: route.Cache{Freshness: c.rules}}, false)
				b.cache.log = slog.New(slog.NewTextHandler(&log, nil))
				files := map[string][]byte{"page": []byte("200\n" + c.header + "\n\npage\n")}
				for _, step := range []string{"origin page", "get /", "get /news", "authority b.test", "get /", "want body page"} {
					verb, rest, _ := strings.Cut(step, " ")
					if err := b.runStoryStep(verb, rest, nil, files); err != nil {
						t.Fatalf("%s: %v", step, err)
					}
				}
				synctest.Wait()
				if got := log.String(); strings.Count(got, "level=WARN") != c.warnings || strings.Count(got, `deploy.md" host=a.test`) != c.warnings {
					t.Errorf("want %d warnings that name the guide and the host, got:\n%s", c.warnings, got)
				}
			})
		})
	}
}

// The _rsc parameter of a link is a hash of its headers, and Next.js redirects a request in which they differ.
func TestGuestFetchOfANextLinkKeepsItsReferringPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		b.origin.handlers[""] = func(q *http.Request) (*http.Response, error) {
			if q.Header.Get("Next-Url") != "/home" {
				return scriptedResponse([]byte("307\nLocation: /file?_rsc=other\n\n"))(q)
			}
			const header = "200\nCache-Control: s-maxage=60\nContent-Type: text/x-component\nX-Nextjs-Prerender: 1\n"
			return scriptedResponse([]byte(header + "\nnews"))(q)
		}
		from := message.Field{"next-url", "/home"}
		b.getFile(analyticsCookie, from)
		b.getFile(analyticsCookie, from)
		wantCacheStatus(t, b.getFile(analyticsCookie, from), "hit;")
	})
}
