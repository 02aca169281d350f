package e2e

import (
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// writeRelease writes a flat apt repository with one version of a package.
func writeRelease(t *testing.T, dir string, version int, at time.Time) {
	t.Helper()
	packages := fmt.Sprintf("Package: sample\nVersion: %d\nArchitecture: all\nFilename: sample.deb\nSize: 1\nDescription: %s\n", version, strings.Repeat("x", version))
	release := fmt.Sprintf("Date: %s\nSHA256:\n %x %d Packages\n", at.UTC().Format(time.RFC1123), sha256.Sum256([]byte(packages)), len(packages))
	for name, text := range map[string]string{"Packages": packages, "Release": release} {
		writeFile(t, filepath.Join(dir, name), text)
		if err := os.Chtimes(filepath.Join(dir, name), at, at); err != nil {
			t.Fatal(err)
		}
	}
}

// A plain web server sends no Cache-Control, so edge guesses a TTL of a day for the old release.
func TestAptSeesANewRelease(t *testing.T) {
	full(t)
	requireProgram(t, "apt-get")
	t.Parallel()
	repository := t.TempDir()
	writeRelease(t, repository, 1, time.Now().AddDate(0, -1, 0))
	origin := httptest.NewServer(http.FileServer(http.Dir(repository)))
	t.Cleanup(origin.Close)
	nodes := startThreeNodes(t, fmt.Sprintf("origins: {o: {url: %q}}\nhosts: [{names: [\"*\"], origin: o, cache: {key: {host: false}}}]\n", origin.URL))
	update := func(m *member) (index string) {
		dir := t.TempDir()
		writeFile(t, filepath.Join(dir, "sources.list"), "deb [trusted=yes] http://"+m.http+"/ ./\n")
		writeFile(t, filepath.Join(dir, "apt.conf"), fmt.Sprintf(`Dir::Etc %[1]q; Dir::State %[1]q; Dir::Cache %[1]q; Dir::State::status "/dev/null";
			APT::Sandbox::User "root"; Acquire::Languages "none"; Acquire::http::Proxy "DIRECT";`, dir))
		if err := os.MkdirAll(filepath.Join(dir, "lists", "partial"), 0o755); err != nil {
			t.Fatal(err)
		}
		if out, errors, code := run(t, "env", "APT_CONFIG="+filepath.Join(dir, "apt.conf"), "apt-get", "update"); code != 0 {
			t.Fatalf("apt-get update through %s: %s%s", m.name, out, errors)
		}
		lists, _ := filepath.Glob(filepath.Join(dir, "lists", "*Packages"))
		if len(lists) != 1 {
			t.Fatalf("apt has the lists %q", lists)
		}
		return readText(t, lists[0])
	}
	for _, m := range nodes {
		update(m)
	}
	writeRelease(t, repository, 2, time.Now())
	// A node revalidates a response at most once a second.
	released := time.Now()
	eventually(t, "a second has passed", func() bool { return time.Since(released) > 1100*time.Millisecond })
	for _, m := range nodes {
		if index := update(m); !strings.Contains(index, "Version: 2") {
			t.Errorf("through %s apt has %q", m.name, index)
		}
	}
}

// countingBody counts the bytes that an origin sends.
type countingBody struct {
	io.ReadCloser
	count *atomic.Int64
}

func (b countingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.count.Add(int64(n))
	return n, err
}

// express.static sends a weak ETag and max-age=0.
func TestRangesBehindExpressStatic(t *testing.T) {
	full(t)
	t.Parallel()
	dir, port := npmProject(t, "express"), loopbackPort(t)
	file, random := make([]byte, 6<<20), rand.New(rand.NewPCG(1, 2))
	rand.NewChaCha8([32]byte{}).Read(file)
	root, modified := siteDir(t, "map.pmtiles", string(file)), time.Now().Add(-time.Hour)
	if err := os.Chtimes(filepath.Join(root, "map.pmtiles"), modified, modified); err != nil {
		t.Fatal(err)
	}
	const app = `const express = require("express");
express().use(express.static(process.argv[2])).listen(process.argv[1], "127.0.0.1", () => console.log("listening"));`
	startIn(t, dir, "node", "-e", app, port, root).awaitOutput(t, "listening")
	var sent atomic.Int64
	meter := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "127.0.0.1:" + port})
	meter.ModifyResponse = func(resp *http.Response) error {
		resp.Body = countingBody{resp.Body, &sent}
		return nil
	}
	origin := httptest.NewServer(meter)
	t.Cleanup(origin.Close)
	c := newClient(t, startEdge(t, &sampleOrigin{url: origin.URL}), "h2")
	for range 100 {
		at := random.IntN(len(file) - 30000)
		got := c.get(t, "/map.pmtiles", "Range", fmt.Sprintf("bytes=%d-%d", at, at+29999))
		if got.StatusCode != http.StatusPartialContent || got.body != string(file[at:at+30000]) {
			t.Fatalf("at %d: %s with %d bytes", at, got.Status, len(got.body))
		}
	}
	if sent.Load() > int64(len(file)) {
		t.Errorf("Express sent %d bytes of a file of %d", sent.Load(), len(file))
	}
}
