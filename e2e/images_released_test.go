package e2e

// A cache with images that release 0.12 wrote. testdata/released/README.md describes it.

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
)

// newImageFixtureNode prepares a node whose origin has body as /a.jpg, and the start of it as /cut.jpg.
func newImageFixtureNode(t *testing.T, body string) *node {
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", fmt.Sprint("max-age=", int(fixtureLifetime.Seconds())))
		w.Header().Set("Content-Type", "image/jpeg")
		io.WriteString(w, map[string]string{"/a.jpg": body, "/cut.jpg": body[:len(body)/2]}[r.URL.Path])
	}))
	t.Cleanup(origin.Close)
	n := newNode(t)
	n.convertsImages = true
	n.configure(t, publishedConfig+fmt.Sprintf(`store: {disk: [{path: "{data}/cache", bytes: 64MiB}]}
origins: {web: {url: %q}}
hosts: [{names: [a.test], origin: web, cache: {images: {formats: [webp], widths: [320]}}}]
`, origin.URL))
	return n
}

// TestSaveImageData writes a new fixture with the program in EDGE_BIN.
func TestSaveImageData(t *testing.T) {
	archive := os.Getenv("EDGE_SAVE_DATA")
	if archive == "" {
		t.Skip("EDGE_SAVE_DATA names no archive to write")
	}
	n := newImageFixtureNode(t, photo(1))
	n.start(t)
	mustRun(t, n.program, "preload", "--data", n.dataDir, "http://a.test/a.jpg?w=320", "http://a.test/cut.jpg?w=320")
	eventually(t, "the originals, the copy and the verdict are on disk", func() bool {
		return metricSum(t, n, "edge_store_objects", `tier="disk"`) >= 4
	})
	n.signal(t, os.Interrupt)
	n.wait(t)
	mustRun(t, "tar", "-C", n.dataDir, "--exclude=admin.*", "--exclude=tls", "--exclude=reserve",
		"--owner=0", "--group=0", "--numeric-owner", "-Sczf", archive, ".")
}

func TestImagesOfRelease012Open(t *testing.T) {
	t.Parallel()
	n := newImageFixtureNode(t, "fetched again")
	mustRun(t, "tar", "-C", n.dataDir, "--no-same-owner", "-xzf", "testdata/released/0.12-images.tar.gz")
	n.start(t)
	awaitMetric(t, n, 0, "edge_purge_fenced")
	c := &client{Client: http.DefaultClient, baseURL: "http://" + n.http}
	got := c.getImageOf(t, "a.test", "/a.jpg?w=320")
	got.want(t, 200, ".*hit.*")
	if !strings.HasPrefix(got.body, "RIFF") || got.Header.Get("Content-Type") != "image/webp" {
		t.Errorf("the first visitor got %.12q with %v, want the stored copy", got.body, got.Header)
	}
	wantAll(t, n.runScript(t, 0, "edge explain 'http://a.test/cut.jpg?w=320'"), "because it is damaged")
}
