package main

// browser.go measures what browsers ask for besides hits: text that must be compressed, and an upload.

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	browserCodings = "gzip, deflate, br, zstd"
	// nginxGzip compresses text/html.
	nginxGzip   = "gzip on; gzip_comp_level 4; gzip_proxied any; gzip_vary on; gzip_min_length 1024;"
	textMissRow = "miss of text, 100kB"
)

// browserRoutes follows edgeConfig.
const browserRoutes = `    routes:
      - {path: /text/99kB.html, cache: {compress: {passing: true}}}
      - {path: /text/98kB.html, replace: {texts: {"https://old.example.com": "https://www.example.com"}}}
`

// browserLocations are the same for nginx. Like edge, it compresses no private page unless it is told to. Without a
// lookup, its usual Cache-Status would end in a space, which h2load rejects.
const browserLocations = `location = /text/98kB.html {
	proxy_pass http://origin; gzip off;
	sub_filter https://old.example.com https://www.example.com; sub_filter_once off;
}
location /_origin/upload { proxy_pass http://origin; proxy_request_buffering off; add_header Cache-Status nginx; }`

// browserRow is a row, with what its responses must have.
type browserRow struct {
	row
	compressed bool
	wantText   string // a part of the body, unless that is compressed
}

func browserRows() []browserRow {
	get := func(name, path string, unique bool) row {
		return row{name: name, paths: []string{path}, connections: 4, streams: 4, uniqueURLs: unique}
	}
	upload := get("upload, 1MB", "/_origin/upload", false)
	upload.postBody = strings.Repeat("x", 1_000_000)
	return []browserRow{
		{row: get(textMissRow, "/text/100kB.html?new", true), compressed: true},
		{row: get("miss of text, 5kB", "/text/5kB.html?new", true), compressed: true},
		{row: get("passed text, 99kB", "/text/99kB.html?private", false), compressed: true},
		{row: get("replace, 98kB", "/text/98kB.html?private", false), wantText: "https://www.example.com"},
		{row: upload, wantText: "1000000"},
	}
}

func browserTopic(s *suite) *benchmarkTopic {
	t := &benchmarkTopic{
		name:  "browser",
		title: "A browser's misses of text, and an upload",
		description: "h2load, HTTP/2 with TLS, 4 connections of 4 streams, and a browser's Accept-Encoding. " +
			"The text is generated HTML. nginx uses gzip at level 4.",
		note:         "nginx streams the upload, while edge reads it first, so that a slow client holds no origin connection.",
		extraServers: []serverStarter{s.newEdgeForBrowsers, s.newNginxForBrowsers},
		prepare:      prepareBrowserRow,
		load:         loadBrowserRow,
	}
	for _, each := range browserRows() {
		t.rows = append(t.rows, each.row)
	}
	return t
}

func (s *suite) newEdgeForBrowsers(ctx context.Context) (*server, error) {
	return s.startEdgeNode(ctx, "edge-"+rand.Text()[:8], "{url: "+s.originURL+"}", "combined", browserRoutes)
}

func (s *suite) newNginxForBrowsers(ctx context.Context) (*server, error) {
	srv, _, err := s.runNginx(ctx, 1, 4, nginxGzip, browserLocations)
	return srv, err
}

// prepareBrowserRow checks that a server does the row's work, and measures the initial rate for loadBrowserRow.
func prepareBrowserRow(ctx context.Context, s *suite, target *server, spec *row) error {
	for _, each := range browserRows() {
		if each.name == spec.name {
			if err := each.check(ctx, target); err != nil {
				return fmt.Errorf("%s: %w", target.name, err)
			}
		}
	}
	_, err := loadBrowserRow(ctx, s, target, spec, 0)
	return err
}

func (r *browserRow) check(ctx context.Context, target *server) error {
	url := "https://" + target.tlsAddr + r.paths[0]
	req, err := http.NewRequestWithContext(ctx, r.method(), url, strings.NewReader(r.postBody))
	if err != nil {
		return err
	}
	req.Header.Set("Accept-Encoding", browserCodings)
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	compressed := resp.Header.Get("Content-Encoding") != ""
	if resp.StatusCode != http.StatusOK || compressed != r.compressed || !strings.Contains(string(body), r.wantText) {
		return fmt.Errorf("got %s with %v, want 200 with %q, compressed: %v", resp.Status, resp.Header, r.wantText, r.compressed)
	}
	return nil
}

// loadBrowserRow converts d to a count of requests, as loadHTTP2 does.
func loadBrowserRow(ctx context.Context, s *suite, target *server, spec *row, d time.Duration) (int64, error) {
	args := []string{"-H", "accept-encoding: " + browserCodings}
	if spec.postBody != "" {
		file := filepath.Join(s.dir, "upload")
		if err := os.WriteFile(file, []byte(spec.postBody), 0o600); err != nil {
			return 0, err
		}
		args = append(args, "-d", file)
	}
	key := target.name + spec.name
	requests := max(spec.minRequests(), int64(s.http2Rate[key]*d.Seconds()))
	started := time.Now()
	n, err := h2loadEach(ctx, target, spec, int(requests)/spec.connections, args)
	s.http2Rate[key] = float64(n) / time.Since(started).Seconds()
	return n, err
}
