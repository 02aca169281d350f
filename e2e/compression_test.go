package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func generateJavaScript(name string) string {
	var b strings.Builder
	for i := range 2000 {
		fmt.Fprintf(&b, "export const %s%d = %d;\n", name, i, i*i)
	}
	return b.String()
}

// wantCompressed requests a path like a browser, and checks the ETag's suffix, Cache-Status and the decoded body.
func (c *client) wantCompressed(t *testing.T, path, etagSuffix, cacheStatus, want string) fullResponse {
	t.Helper()
	a := c.get(t, path, "Accept-Encoding", "gzip, br, zstd")
	coding := strings.Split(etagSuffix, "-")[1]
	got, err := decodeContent(coding, a.body)
	if err != nil || got != want || a.Header.Get("Content-Encoding") != coding || !strings.HasSuffix(a.Header.Get("Etag"), etagSuffix+`"`) ||
		!strings.Contains(a.Header.Get("Cache-Status"), cacheStatus) {
		t.Errorf("%s %s: %v, %.30q, %v; want %s and %s", c.name, path, a.Header, got, err, etagSuffix, cacheStatus)
	}
	return a
}

func TestFirstRequestIsCompressed(t *testing.T) {
	t.Parallel()
	script, abort := generateJavaScript("a"), make(chan struct{})
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		w.Header().Set("Content-Type", "text/javascript")
		w.Header().Set("Etag", `"1"`)
		io.WriteString(w, script)
		if strings.HasPrefix(r.URL.Path, "/aborted") {
			w.(http.Flusher).Flush()
			select {
			case <-abort:
			case <-r.Context().Done():
			}
			panic(http.ErrAbortHandler)
		}
	}))
	t.Cleanup(origin.Close)
	n, _ := startConfigured(t, publishedConfig+fmt.Sprintf("origins: {o: {url: %q}}\nhosts: [{names: ['*'], origin: o}]\n", origin.URL))
	for i, protocol := range []string{"h1", "h2", "h3"} {
		c, path := newClient(t, n, protocol), "/"+protocol
		first := c.wantCompressed(t, path, "-gzip-stream", "uri-miss", script)
		c.wantCompressed(t, path, "-gzip-stream", "hit", script)
		awaitMetric(t, n, float64(i+1), "edge_cache_encoded_total")
		for _, a := range []fullResponse{first, c.wantCompressed(t, path, "-br", "hit", script)} {
			c.get(t, path, "Accept-Encoding", "gzip, br, zstd", "If-None-Match", a.Header.Get("Etag")).want(t, 304, ".*hit.*")
		}

		req := c.request(t, "HEAD", "/head"+path, nil)
		req.Header.Set("Accept-Encoding", "br")
		if a := c.do(t, req); a.Header.Get("Content-Encoding") != "br" || a.Header.Get("Content-Length") != "" {
			t.Error(protocol, "HEAD:", a.Header)
		}

		req = c.request(t, "GET", "/aborted"+path, nil)
		req.Header.Set("Accept-Encoding", "br")
		resp := must(c.Do(req))
		abort <- struct{}{}
		if _, err := io.ReadAll(resp.Body); err == nil || resp.Header.Get("Content-Encoding") != "br" {
			t.Error(protocol, "a truncated body looks complete:", resp.Header)
		}
		resp.Body.Close()
	}
	c := newClient(t, n, "h1")
	n.runScript(t, 0, "edge preload "+c.baseURL+"/preloaded")
	c.wantCompressed(t, "/preloaded", "-br", "hit", script)

	requireProgram(t, "curl")
	documented := readManual(t).take(t, "compression.md", "curl -sI")
	wantAll(t, n.runScript(t, 0, strings.ReplaceAll(documented, "https://www.example.com", c.baseURL)), "(?i)content-encoding: br")
}

func TestCompressedCopySurvivesPublish(t *testing.T) {
	t.Parallel()
	n, _ := startConfigured(t, publishedConfig+publishedHosts)
	c, kept, changed := newClient(t, n, "h1"), generateJavaScript("a"), generateJavaScript("b")
	n.publish(t, 0, siteDir(t, "lib.js", kept, "app.js", kept+"// 1"))
	c.wantCompressed(t, "/lib.js", "-gzip-stream", "uri-miss", kept)
	c.wantCompressed(t, "/app.js", "-gzip-stream", "uri-miss", kept+"// 1")
	awaitMetric(t, n, 2, "edge_cache_encoded_total")
	n.publish(t, 0, siteDir(t, "lib.js", kept, "renamed.js", kept, "app.js", changed))
	c.wantCompressed(t, "/lib.js", "-br", "uri-miss", kept)
	c.wantCompressed(t, "/renamed.js", "-br", "uri-miss", kept)
	c.wantCompressed(t, "/app.js", "-gzip-stream", "uri-miss", changed)
}
