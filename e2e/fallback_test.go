package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// When the origin fails, edge tries a stale response, then the fallback origin, then the error page.
// The outcome is visible in Cache-Status, Proxy-Status, the metrics and the log.
func TestFallbackOrder(t *testing.T) {
	o := startOrigin(t)
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "index.html"), "from the mirror")
	if err := os.Mkdir(filepath.Join(dir, "_origin"), 0o755); err != nil {
		t.Fatal(err)
	}
	writeFile(t, filepath.Join(dir, "_origin", "respond"), "from the mirror")
	writeFile(t, filepath.Join(dir, "sorry.html"), "<p>sorry</p>")
	n, _ := startConfigured(t, `data: {data}
server: {http: ["{http}"], access_log: {format: "off"}}
admin: {listen: "{admin}"}
origins:
  web: {url: "`+o.url+`", breaker: {off: true}}
  dead: {url: "http://`+freeAddress(t)+`"}
  mirror: {directory: "`+dir+`"}
hosts:
  - names: ["*"]
    origin: web
    fallback: {origin: mirror, page: "`+filepath.Join(dir, "sorry.html")+`"}
    response: {set: {X-Rule: "yes"}}
    routes:
      - {path: /teapot/*, fallback: {origin: dead, status: 418}}
`)
	ttl := regexp.MustCompile(`ttl=-?\d+`) // the TTL depends on the machine's speed
	client := &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	defer client.CloseIdleConnections()
	check := func(method, target string, status int, text, cacheStatus, proxyStatus string) {
		t.Helper()
		var body io.Reader
		if method == "POST" {
			body = strings.NewReader("x")
		}
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.http+target, body)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		got, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != status || string(got) != text {
			t.Errorf("%s %s: %d %q, %v; want %d %q", method, target, resp.StatusCode, got, err, status, text)
		}
		if have := ttl.ReplaceAllString(resp.Header.Get("Cache-Status"), "ttl=N"); have != cacheStatus {
			t.Errorf("%s %s: Cache-Status: %s, want %s", method, target, have, cacheStatus)
		}
		if have := resp.Header.Get("Proxy-Status"); have != proxyStatus {
			t.Errorf("%s %s: Proxy-Status: %s, want %s", method, target, have, proxyStatus)
		}
		if resp.Header.Get("X-Rule") != "yes" {
			t.Errorf("%s %s: the route's rules do not hold", method, target)
		}
	}
	stale := scriptedResponseTarget("body", "kept", "header", "Cache-Control:max-age=1, stale-if-error=600")
	check("GET", stale, 200, "kept", "edge; fwd=uri-miss; ttl=N; stored", "")
	// The origin is reachable, but responds with an error.
	for _, status := range []string{"502", "503", "504"} {
		check("GET", scriptedResponseTarget("status", status), 200, "from the mirror", "edge; fwd=uri-miss; detail=fallback", "edge; received-status="+status+"; next-hop=mirror")
	}
	o.kill()
	expired := time.NewTimer(1100 * time.Millisecond)
	defer expired.Stop()
	check("GET", "/", 200, "from the mirror", "edge; fwd=uri-miss; detail=fallback", "edge; error=connection_refused; next-hop=mirror")
	check("GET", "/", 200, "from the mirror", "edge; fwd=uri-miss; detail=fallback", "edge; error=connection_refused; next-hop=mirror")
	check("HEAD", "/", 200, "", "edge; fwd=uri-miss; detail=fallback", "edge; error=connection_refused; next-hop=mirror")
	check("GET", "/missing", 404, "404 Not Found\n", "edge; fwd=uri-miss; detail=fallback", "edge; error=connection_refused; next-hop=mirror")
	check("POST", "/", 502, "<p>sorry</p>", "edge; fwd=method; detail=error-page", "edge; error=connection_refused")
	check("GET", "/teapot/x", 418, "<p>sorry</p>", "edge; fwd=uri-miss; detail=error-page", "edge; error=connection_refused")
	<-expired.C
	check("GET", stale, 200, "kept", "edge; fwd=stale; ttl=N; detail=stale-if-error", "")
	for metric, want := range map[string]float64{"edge_cache_fallbacks_total": 7, "edge_cache_fallback_errors_total": 1, "edge_cache_error_pages_total": 2} {
		eventually(t, fmt.Sprintf("%s is %v", metric, want), func() bool { return metricSum(t, n, metric) == want })
	}
	n.awaitOutput(t, "served from the fallback", "the fallback origin also failed", "cache: fetch failed")
}
