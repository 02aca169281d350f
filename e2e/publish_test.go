package e2e

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const publishedConfig = `data: "{data}"
server: {http: ["{http}"], https: ["{https}"], access_log: {format: "off"}}
admin: {listen: "{admin}"}
`

const publishedHosts = `hosts: [{names: ["*"], origin: published}]` + "\n"

// siteDir creates a directory from alternating file names and contents, and returns its path.
func siteDir(t *testing.T, files ...string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "dist")
	for i := 0; i < len(files); i += 2 {
		name := filepath.Join(dir, files[i])
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		writeFile(t, name, files[i+1])
	}
	return dir
}

func (n *node) publishArgs(args ...string) []string {
	return append([]string{"publish", "--data", n.dataDir, "--host", "www.example.com"}, args...)
}

// publish runs edge publish, checks its exit code and returns all its output.
func (n *node) publish(t *testing.T, want int, args ...string) string {
	t.Helper()
	stdout, stderr, code := run(t, n.program, n.publishArgs(args...)...)
	if code != want {
		t.Fatalf("edge publish %q: exit code %d, want %d\n%s%s", args, code, want, stderr, stdout)
	}
	return stderr + stdout
}

// statusAndBody returns the status and body of a path of www.example.com.
func (n *node) statusAndBody(t *testing.T, path string) string {
	t.Helper()
	c := &client{Client: http.DefaultClient, baseURL: "http://" + n.http}
	req := c.request(t, "GET", path, nil)
	req.Host = "www.example.com"
	a := c.do(t, req)
	return fmt.Sprint(a.StatusCode, " ", a.body)
}

// wantPages takes pairs of a path and the expected prefix of its "STATUS BODY".
func (n *node) wantPages(t *testing.T, pairs ...string) {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if got := n.statusAndBody(t, pairs[i]); !strings.HasPrefix(got, pairs[i+1]) {
			t.Errorf("%s: %.80q, want %.80q", pairs[i], got, pairs[i+1])
		}
	}
}

func TestPublishAsDocumented(t *testing.T) {
	t.Parallel()
	requireProgram(t, "curl")
	n, _ := startConfigured(t, publishedConfig+yamlFromGuide(t, "publish.md", "immutable"))
	runScript := func(dist, script string) string {
		t.Helper()
		cmd := exec.Command("sh", "-ec", strings.ReplaceAll(script, "127.0.0.1:8081", n.admin))
		cmd.Dir = filepath.Dir(dist)
		cmd.Env = append(os.Environ(), "PATH="+binDir+":"+os.Getenv("PATH"), "EDGE_DATA="+n.dataDir,
			"EDGE_TOKEN="+strings.TrimSpace(readText(t, filepath.Join(n.dataDir, "admin.token"))))
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return string(out)
	}
	n.wantPages(t, "/", "404")
	first := siteDir(t, "index.html", "one", "old.html", "old", "1.js", "js", ".env", "secret", ".well-known/x", "known", "../outside", "secret")
	if err := os.Symlink("../outside", filepath.Join(first, "link")); err != nil {
		t.Fatal(err)
	}
	wantAll(t, runScript(first, readManual(t).take(t, "publish.md", "edge publish ./dist")), `skipped ".env": name begins with a dot`, `skipped "link": link`, "is live, 4 files")
	n.wantPages(t, "/", "200 one", "/old", "200 old", "/.env", "404", "/link", "404", "/.well-known/x", "200 known")

	second := siteDir(t, "index.html", "two", "2.js", "js", ".git/HEAD", "secret")
	wantAll(t, runScript(second, readManual(t).take(t, "publish.md", "curl")), `"path": ".git"`, `"skipped_total": 1\b`, `"converged": true`)
	n.wantPages(t, "/", "200 two", "/old", "404", "/1.js", "200 js", "/2.js", "200 js")

	wantAll(t, runScript(second, readManual(t).take(t, "publish.md", "--rollback")), " live ", " kept ")
	n.wantPages(t, "/", "200 one", "/1.js", "200 js", "/2.js", "404")

	n.publish(t, 0, filepath.Join(second, "2.js"), "--path", "/files/")
	n.kill()
	n.start(t)
	n.wantPages(t, "/", "200 one", "/files/2.js", "200 js")
	wantAll(t, n.publish(t, 1, t.TempDir()), "no files to publish")
	wantAll(t, n.publish(t, 2, filepath.Join(second, "2.js")), "--path /2.js")
	wantAll(t, n.publish(t, 2, first, "--rollback"), "pass exactly one of")
	wantAll(t, n.publish(t, 1, first, "--host", "other.example"), "origin: published")

	live := regexp.MustCompile(`version \w+ is live`).FindString(n.publish(t, 0, first, "--spa"))
	wantAll(t, runScript(first, readManual(t).take(t, "publish.md", "--export")), "exported to site.tar", live)
	backup := filepath.Join(first, "..", "site.tar")
	wantAll(t, runScript(first, "edge publish --export - --host www.example.com | tar xO index.html"), "^one$")
	n.publish(t, 0, "--remove")
	n.wantPages(t, "/", "404")
	wantAll(t, n.publish(t, 1, "--export", backup), "nothing is published") // the existing backup must survive this
	wantAll(t, n.publish(t, 1, "--restore", filepath.Join(first, "1.js")), "not a complete tar")
	wantAll(t, n.publish(t, 0, "--restore", backup), live)
	n.wantPages(t, "/route", "200 one", "/.well-known/x", "200 known")

	writeFile(t, filepath.Join(n.dataDir, "publish", "www.example.com", "blobs", fmt.Sprintf("%x", sha256.Sum256([]byte("old")))), "bad")
	wantAll(t, n.publish(t, 1, "--export", backup), "the export is incomplete")
	n.publish(t, 0, "--restore", backup)
	n.wantPages(t, "/old", "200 old")
}

func TestPublishedResponses(t *testing.T) {
	t.Parallel()
	o := startOrigin(t)
	n, file := startConfigured(t, publishedConfig+`origins: {api: {url: "`+o.url+`"}}
hosts:
  - names: ["*"]
    origin: published
    routes: [{path: /_origin/*, origin: api}, {path: /v1/*, rewrite: {strip_prefix: /v1}}]
    rules: [{when: {path: ["/app.js"]}, response: {set: {Cache-Control: immutable}}}]
`)
	n.publish(t, 0, "--spa", siteDir(t, "index.html", "home", "404.html", "sorry", "docs/index.html", "docs", "app.js", "0123456789",
		"a.css", "plain", "a.css.br", "brotli", "cafe\u0301 1.txt", "é", "empty.txt", ""))
	for _, protocol := range protocols {
		c := newClient(t, n, protocol)
		for _, tt := range []struct {
			target      string
			fields      []string
			field, want string
		}{
			{"/", nil, "Cache-Control", "200 home public, max-age=0, must-revalidate"},
			{"/", nil, "Cache-Status", "200 home edge; hit"},
			{"/", []string{"If-None-Match", c.get(t, "/").Header.Get("Etag")}, "", "304"},
			{"/docs?a=1", nil, "Location", "301 301 Moved Permanently\n ./docs/?a=1"},
			{"/docs/", nil, "Content-Type", "200 docs text/html; charset=utf-8"},
			{"/v1?a=1", nil, "Location", "301  /v1/?a=1"},
			{"/v1/", nil, "", "200 home"},
			{"/users/7", nil, "", "200 home"},
			{"/gone.js", nil, "Content-Type", "404 sorry text/html"},
			{"/app.js", nil, "Cache-Control", "200 0123456789 immutable"},
			{"/app.js?part", []string{"Range", "bytes=2-4"}, "Content-Range", "206 234 bytes 2-4/10"},
			{"/a.css", []string{"Accept-Encoding", "br"}, "Content-Encoding", "200 brotli br"},
			{"/a.css", nil, "Vary", "200 plain Accept-Encoding"},
			{"/caf%C3%A9%201.txt", nil, "", "200 é"},
			{"/empty.txt", nil, "Content-Length", "200  0"},
			{"/docs/../index.html", nil, "", "400"},
		} {
			a := c.get(t, tt.target, tt.fields...)
			if got := fmt.Sprint(a.StatusCode, " ", a.body, " ", a.Header.Get(tt.field)); !strings.HasPrefix(got, tt.want) || a.Header["Surrogate-Control"] != nil {
				t.Errorf("%s %s: %q, want %q\n%v", protocol, tt.target, got, tt.want, a.Header)
			}
		}
	}
	// A publish takes effect on routes with rules, even after a reload, and does not affect cached
	// responses from other origins.
	c, api := newClient(t, n, "h1"), scriptedResponseTarget("header", "Cache-Control:max-age=600")
	writeFile(t, file, readText(t, file)+"publish: {keep: 2}\n")
	edge(t, "reload", "--data", n.dataDir)
	c.get(t, api)
	n.wantPages(t, "/app.js", "200 0123")
	n.publish(t, 0, siteDir(t, "app.js", "new"))
	n.wantPages(t, "/app.js", "200 new", "/users/7", "404")
	c.get(t, api).want(t, 200, "edge; hit.*")
}

// A configured origin named "published" takes precedence over the built-in one.
func TestOriginNamedPublished(t *testing.T) {
	t.Parallel()
	dir := siteDir(t, "index.html", "from the directory")
	n, _ := startConfigured(t, publishedConfig+publishedHosts+fmt.Sprintf("origins: {published: {directory: %q}}\n", dir))
	n.wantPages(t, "/", "200 from the directory")
	wantAll(t, n.publish(t, 1, dir), "not a published host")
}

// The cache reads a large file in slices. Publishing a new version between two slices must not abort
// the download.
func TestPublishDuringDownload(t *testing.T) {
	t.Parallel()
	n, _ := startConfigured(t, publishedConfig+publishedHosts)
	film := strings.Repeat("0123456789abcdef", 40<<20/16)
	n.publish(t, 0, siteDir(t, "film.mp4", film))
	c := newClient(t, n, "h1")
	req := c.request(t, "GET", "/film.mp4", nil)
	req.Header.Set("Range", "bytes=2000000-")
	resp, err := c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	n.publish(t, 0, siteDir(t, "film.mp4", "new"))
	if got, err := io.ReadAll(resp.Body); err != nil || string(got) != film[2000000:] {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	n.wantPages(t, "/film.mp4", "200 new")
}
