package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

// startBusyOrigin returns a node whose origin answers /hold only after release, and the paths that the origin got.
func startBusyOrigin(t *testing.T, limits, originKeys string) (n *node, release func(), paths <-chan string) {
	released := make(chan struct{})
	received := make(chan string, 100)
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		received <- r.URL.Path
		if r.URL.Path == "/hold" {
			<-released
		}
		w.Header().Set("Cache-Control", "max-age=600")
		w.Header().Set("Content-Length", "2000000")
		io.WriteString(w, strings.Repeat("x", 2_000_000))
	}))
	t.Cleanup(origin.Close)
	n, _ = startConfigured(t, fmt.Sprintf(`data: "{data}"
server: {http: ["{http}"], https: ["{https}"], limits: {%s}}
admin: {listen: "{admin}"}
origins: {web: {url: %q, header_timeout: 5m, queue_timeout: 5m, %s}}
hosts: [{names: ["*"], origin: web}]
`, limits, origin.URL, originKeys))
	release = sync.OnceFunc(func() { close(released) })
	t.Cleanup(release)
	return n, release, received
}

func TestCachedFilesAreServedWhileAllHandlersWait(t *testing.T) {
	t.Parallel()
	const handlers = 16
	n, release, _ := startBusyOrigin(t, fmt.Sprint("handlers: ", handlers), "")
	c := newClient(t, n, "h1")
	for _, scheme := range []*client{c, newClient(t, n, "h2")} {
		eventually(t, "the file is cached", func() bool {
			return strings.Contains(scheme.get(t, "/file").Header.Get("Cache-Status"), "hit")
		})
	}
	awaitMetric(t, n, 0, "edge_handlers")
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer release()
	for range handlers {
		req := c.request(t, "GET", "/hold", nil)
		waiting.Go(func() { c.tryDo(req) })
	}
	awaitMetric(t, n, handlers, "edge_handlers")
	for _, protocol := range []string{"h1", "h2", "h3"} {
		c := newClient(t, n, protocol)
		if got := c.get(t, "/file"); got.StatusCode != 200 || len(got.body) != 2_000_000 {
			t.Errorf("%s: got %d with %d bytes, want the cached file", protocol, got.StatusCode, len(got.body))
		}
		got := c.get(t, "/missing")
		if got.StatusCode != 503 || got.Header.Get("Retry-After") != "1" || !strings.Contains(got.body, "too many concurrent requests") {
			t.Errorf("%s: a miss got %d, %v; want 503 with Retry-After", protocol, got.StatusCode, got.Header)
		}
		awaitMetric(t, n, 0, "edge_handlers_spare")
	}
	awaitMetric(t, n, 3, "edge_requests_refused_total", `reason="handlers"`)
}

func TestPopularPageIsFetchedBeforeOthers(t *testing.T) {
	t.Parallel()
	n, release, paths := startBusyOrigin(t, "", "concurrency: 1")
	c := newClient(t, n, "h1")
	var visitors sync.WaitGroup
	defer visitors.Wait()
	defer release()
	visit := func(path string) {
		req := c.request(t, "GET", path, nil)
		visitors.Go(func() { c.tryDo(req) })
	}
	visit("/hold")
	<-paths
	for i, path := range []string{"/search", "/front"} {
		visit(path)
		awaitMetric(t, n, float64(i+1), "edge_origin_queue")
	}
	visit("/front")
	awaitMetric(t, n, 1, "edge_cache_collapsed_total")
	release()
	if got := <-paths; got != "/front" {
		t.Errorf("the origin got %s first, want the page that two visitors wait for", got)
	}
}
