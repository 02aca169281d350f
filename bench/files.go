package main

// files.go measures a directory without a TTL, revalidated pages and a large stored file.

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"
)

const (
	smallFileRow = "1kB"
	manyFiles    = 50_000
	// filesRoutes follows edgeConfig. The memory tier holds the many files under both schemes.
	filesRoutes = "    routes: [{path: /files/*, origin: files}]\nstore: {memory: {bytes: 512MiB}}\n"
	// filesLocations are the same for nginx. Without a lookup, its usual Cache-Status would end in a space, which h2load rejects.
	filesLocations = `location /files/ {
	root {dir}/..; open_file_cache off; access_log off; log_not_found off; add_header Cache-Status nginx;
}
location /video/ { proxy_pass http://origin; access_log off; }
location /_origin/respond { proxy_pass http://origin; access_log off; }`
	// filesPaths follows h2oConfig.
	filesPaths = `      /files: {file.dir: {dir}/../files}
      /video/100MB.bin: {file.file: {dir}/../files/100MB.bin}
      /_origin: {proxy.reverse.url: "http://{origin}/_origin"}
`
)

// filesModified is the modification time of all files.
var filesModified = time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)

func filesTopic(s *suite) *benchmarkTopic {
	return &benchmarkTopic{
		name: "files", title: "A directory, revalidated pages and a large file",
		description: "h2load, 8 connections, no access logs. HTTP/1.1 has no TLS, and HTTP/2 has TLS and 10 streams. " +
			"The directory has no TTL, and nginx no open_file_cache, so each server sees a change at once.",
		note: "nginx and h2o fetch each page with no-cache whole. h2o has no cache, and serves the stored file from the directory.",
		extraServers: []serverStarter{s.newEdgeForFiles, s.newNginxForFiles,
			func(ctx context.Context) (*server, error) { return s.startH2O(ctx, filesPaths) }},
		rows: filesRows(), prepare: prepareFilesRow, load: loadBrowserRow,
	}
}

func filesRows() []row {
	numbered := func(format string, count int) (paths []string) {
		for n := range count {
			paths = append(paths, fmt.Sprintf(format, n))
		}
		return paths
	}
	http1 := func(name string, paths ...string) row {
		return row{name: name + ", HTTP/1.1", paths: paths, connections: 8, streams: 1, plainHTTP: true}
	}
	http2 := func(name string, paths ...string) row {
		return row{name: name + ", HTTP/2", paths: paths, connections: 8, streams: 10}
	}
	with := func(r row, status int, header string) row {
		r.status, r.header = status, header
		return r
	}
	many := numbered("/files/%d.bin", manyFiles)
	pages := numbered("/_origin/respond?size=20000&etag=%%221%%22&header=Cache-Control:no-cache&header=X-Origin-Count:0&n=%d", 2000)
	return []row{
		http1(smallFileRow, many[0]), http2(smallFileRow, many[0]), http2("100kB", "/files/100kB.bin"),
		with(http2("304", many[0]), http.StatusNotModified, "if-modified-since: "+filesModified.Format(http.TimeFormat)),
		http1("50,000 files of 1kB", many...), http2("50,000 files of 1kB", many...), http1("10MB", "/files/10MB.bin"),
		with(http1("404", "/files/none"), http.StatusNotFound, ""), http1("2,000 pages of 20kB with no-cache", pages...),
		http1("a stored file of 100MB", "/video/100MB.bin"),
		with(http1("100kB of that file", "/video/100MB.bin"), http.StatusPartialContent, "range: bytes=50000000-50099999"),
	}
}

// newEdgeForFiles also writes the directory.
func (s *suite) newEdgeForFiles(ctx context.Context) (*server, error) {
	lengths := map[string]int{"100kB": 100_000, "10MB": 10_000_000, "100MB": 100_000_000}
	for n := range manyFiles {
		lengths[fmt.Sprint(n)] = 1000
	}
	content, folder := make([]byte, lengths["100MB"]), filepath.Join(s.dir, "files")
	_, _ = rand.Read(content) // never fails
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return nil, err
	}
	for name, length := range lengths {
		file := filepath.Join(folder, name+".bin")
		if err := cmp.Or(os.WriteFile(file, content[:length], 0o644), os.Chtimes(file, filesModified, filesModified)); err != nil {
			return nil, err
		}
	}
	origins := fmt.Sprintf("{url: %s}\n  files: {directory: %s}", s.originURL, s.dir)
	return s.startEdgeNode(ctx, "edge-files", origins, "off", filesRoutes)
}

func (s *suite) newNginxForFiles(ctx context.Context) (*server, error) {
	srv, _, err := s.runNginx(ctx, 1, 4, filesLocations)
	return srv, err
}

// prepareFilesRow requests each path at least three times, and measures the initial rate for loadBrowserRow.
func prepareFilesRow(ctx context.Context, s *suite, target *server, spec *row) error {
	_, err := h2loadEach(ctx, target, spec, 3*len(spec.paths)/spec.connections+spec.streams, nil)
	for i := 0; i < 3 && err == nil; i++ { // starting h2load takes most of the first runs
		_, err = loadBrowserRow(ctx, s, target, spec, s.warmup)
	}
	return err
}
