package files

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"edgecdn/internal/diskwait"
)

// errChanged marks the read error of a file that was modified.
var errChanged = errors.New("changed")

type fixture struct {
	*Directory
	t *testing.T
}

func want[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// newFixture writes files, backdates them by a minute, and opens a Directory over them.
func newFixture(t *testing.T, files map[string]string, change func(*Config)) (*fixture, string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "public")
	old := time.Now().Add(-time.Minute)
	for name, text := range files {
		full := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(full), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(full, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(full, old, old); err != nil {
			t.Fatal(err)
		}
	}
	cfg := Config{Path: dir, Index: "index.html", Devices: new(diskwait.Devices), Active: new(atomic.Int64), Refused: new(atomic.Uint64)}
	cfg.ReadError = func(err error, changed bool) error {
		if changed {
			return errChanged
		}
		return err
	}
	if change != nil {
		change(&cfg)
	}
	d, err := NewDirectory(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return &fixture{d, t}, dir
}

// do sends a request with headers, given as alternating names and values.
func (f *fixture) do(method, target string, fields ...string) (*http.Response, error) {
	r := &http.Request{Method: method, Header: http.Header{}}
	for i := 0; i < len(fields); i += 2 {
		r.Header.Add(fields[i], fields[i+1])
	}
	return f.Serve(r, target, time.Now(), nil)
}

// fetch is like do, but also reads the body.
func (f *fixture) fetch(method, target string, fields ...string) (*http.Response, string) {
	f.t.Helper()
	resp, err := f.do(method, target, fields...)
	if err != nil {
		f.t.Fatalf("%s %s: %v", method, target, err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		f.t.Fatalf("%s %s: %v", method, target, err)
	}
	return resp, string(text)
}

func TestDirectory(t *testing.T) {
	f, _ := newFixture(t, map[string]string{
		"index.html": "home", "sub/index.html": "sub", "sub/a b.txt": "space", "empty/x": "", "app.js": "code",
		"no-suffix": "?", "dir.txt/index.html": "odd",
	}, func(c *Config) { c.CacheControl = "public, max-age=60" })
	for _, test := range []struct {
		target, kind, text string
		status             int
	}{
		{"/", "text/html; charset=utf-8", "home", 200},
		{"/index.html", "text/html; charset=utf-8", "home", 200},
		{"/?q=1", "text/html; charset=utf-8", "home", 200},
		{"/sub/", "text/html; charset=utf-8", "sub", 200},
		{"/sub/a%20b.txt", "text/plain; charset=utf-8", "space", 200},
		{"/app.js", "text/javascript; charset=utf-8", "code", 200},
		{"/no-suffix", "application/octet-stream", "?", 200},
		{"/empty/x", "application/octet-stream", "", 200},
		{"/dir.txt/", "text/html; charset=utf-8", "odd", 200},
		{"/empty/", "text/plain; charset=utf-8", "404 Not Found\n", 404},
		{"/missing", "text/plain; charset=utf-8", "404 Not Found\n", 404},
		{"/app.js/", "text/plain; charset=utf-8", "404 Not Found\n", 404},
		{"/app.js/x", "text/plain; charset=utf-8", "404 Not Found\n", 404},
		{"/" + strings.Repeat("x", 300), "text/plain; charset=utf-8", "404 Not Found\n", 404},
	} {
		resp, text := f.fetch("GET", test.target)
		want(t, test.target, fmt.Sprint(resp.StatusCode, text), fmt.Sprint(test.status, test.text))
		want(t, test.target+" type", resp.Header.Get("Content-Type"), test.kind)
		want(t, test.target+" length", resp.ContentLength, int64(len(test.text)))
		if test.status == 200 {
			want(t, test.target+" control", resp.Header.Get("Cache-Control"), "public, max-age=60")
			head, none := f.fetch("HEAD", test.target)
			want(t, "HEAD", fmt.Sprint(head.StatusCode, head.ContentLength, none), fmt.Sprint(200, len(test.text)))
			want(t, "HEAD tag", head.Header.Get("Etag"), resp.Header.Get("Etag"))
		}
	}
	resp, _ := f.fetch("GET", "/sub?a=b")
	want(t, "redirect", fmt.Sprint(resp.StatusCode, resp.Header.Get("Location")), "301/sub/?a=b")
	resp, _ = f.fetch("POST", "/")
	want(t, "POST", fmt.Sprint(resp.StatusCode, resp.Header.Get("Allow")), "405GET, HEAD")
	want(t, "active", f.cfg.Active.Load(), 0)
}

// No spelling of a path reaches a hidden file or a file outside the directory.
func TestDirectoryCannotBeEscaped(t *testing.T) {
	f, dir := newFixture(t, map[string]string{
		"index.html": "home", "real.txt": "real", ".env": "secret", ".git/config": "secret", "a/.hidden": "secret", ".well-known/security.txt": "contact",
	}, nil)
	outside := filepath.Join(filepath.Dir(dir), "outside.txt")
	if err := os.WriteFile(outside, []byte("secret"), 0o644); err != nil {
		t.Fatal(err)
	}
	for link, to := range map[string]string{
		"in": "real.txt", "out": "../outside.txt", "absolute": outside, "up": "..", "loop": "loop", "device": "/dev/zero",
	} {
		if err := os.Symlink(to, filepath.Join(dir, link)); err != nil {
			t.Fatal(err)
		}
	}
	if err := syscall.Mkfifo(filepath.Join(dir, "pipe"), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, target := range []string{
		"/../outside.txt", "/a/../../outside.txt", "/%2e%2e/outside.txt", "/..%2foutside.txt", "/..%5coutside.txt", "/..\\outside.txt",
		"/.%2e/outside.txt", "/a%2f..%2f..%2foutside.txt", "//outside.txt", "/./real.txt", "/a/../real.txt", "//real.txt", "/real.txt%00.html", "/%",
		"/out", "/absolute", "/up/outside.txt", "/up", "/loop", "/device", "/pipe",
		"/.env", "/.git/config", "/a/.hidden", "/%2eenv", "/.git/", "/.",
	} {
		resp, text := f.fetch("GET", target)
		if resp.StatusCode != 404 || strings.Contains(text, "secret") {
			t.Errorf("%s: %d %q", target, resp.StatusCode, text)
		}
	}
	_, text := f.fetch("GET", "/in")
	want(t, "a link inside", text, "real")
	_, text = f.fetch("GET", "/.well-known/security.txt")
	want(t, "well-known", text, "contact")
	all, _ := newFixture(t, map[string]string{".env": "wanted"}, func(c *Config) { c.Dotfiles = true })
	_, text = all.fetch("GET", "/.env")
	want(t, "with dotfiles", text, "wanted")
}

func TestDirectoryConditionsAndRanges(t *testing.T) {
	f, _ := newFixture(t, map[string]string{"a.txt": "0123456789"}, nil)
	first, _ := f.fetch("GET", "/a.txt")
	tag, modified := first.Header.Get("Etag"), first.Header.Get("Last-Modified")
	if strings.HasPrefix(tag, "W/") || tag == "" || modified == "" {
		t.Fatalf("validators: %q, %q", tag, modified)
	}
	older := "Mon, 02 Jan 2006 15:04:05 GMT"
	for _, test := range []struct {
		fields []string
		result string
	}{
		{[]string{"If-None-Match", tag}, "304"},
		{[]string{"If-None-Match", `"x", W/` + tag}, "304"},
		{[]string{"If-None-Match", "*"}, "304"},
		{[]string{"If-None-Match", `"x"`, "If-Modified-Since", modified}, "200 0123456789"},
		{[]string{"If-Modified-Since", modified}, "304"},
		{[]string{"If-Modified-Since", older}, "200 0123456789"},
		{[]string{"If-Modified-Since", "yesterday"}, "200 0123456789"},
		{[]string{"If-Match", tag}, "200 0123456789"},
		{[]string{"If-Match", "W/" + tag}, "412"},
		{[]string{"If-Match", `"x"`}, "412"},
		{[]string{"If-Unmodified-Since", modified}, "200 0123456789"},
		{[]string{"If-Unmodified-Since", older}, "412"},
		{[]string{"Range", "bytes=2-4"}, "206 234 bytes 2-4/10"},
		{[]string{"Range", "bytes=7-"}, "206 789 bytes 7-9/10"},
		{[]string{"Range", "bytes=7-99"}, "206 789 bytes 7-9/10"},
		{[]string{"Range", "bytes=-3"}, "206 789 bytes 7-9/10"},
		{[]string{"Range", "bytes=-99"}, "206 0123456789 bytes 0-9/10"},
		{[]string{"Range", "bytes=10-"}, "416  bytes */10"},
		{[]string{"Range", "bytes=-0"}, "416  bytes */10"},
		{[]string{"Range", "bytes=4-2"}, "200 0123456789"},
		{[]string{"Range", "bytes=0-,3-4"}, "200 0123456789"},
		{[]string{"Range", "bytes=0-1,30-40"}, "206 01 bytes 0-1/10"},
		{[]string{"Range", "bytes=0-1,3-4", "If-Range", `"x"`}, "200 0123456789"},
		{[]string{"Range", "lines=1-2"}, "200 0123456789"},
		{[]string{"Range", "bytes=99999999999999999999-"}, "416  bytes */10"},
		{[]string{"Range", "bytes=2-4", "If-Range", tag}, "206 234 bytes 2-4/10"},
		{[]string{"Range", "bytes=2-4", "If-Range", modified}, "206 234 bytes 2-4/10"},
		{[]string{"Range", "bytes=2-4", "If-Range", `"x"`}, "200 0123456789"},
		{[]string{"Range", "bytes=2-4", "If-Range", older}, "200 0123456789"},
		{[]string{"Range", "bytes=2-4", "If-None-Match", tag}, "304"},
	} {
		resp, text := f.fetch("GET", "/a.txt", test.fields...)
		result := strings.TrimSpace(fmt.Sprintf("%d %s %s", resp.StatusCode, text, resp.Header.Get("Content-Range")))
		want(t, fmt.Sprint(test.fields), result, test.result)
	}
	resp, _ := f.fetch("HEAD", "/a.txt", "Range", "bytes=2-4")
	want(t, "HEAD with a range", fmt.Sprint(resp.StatusCode, resp.ContentLength), "200 10")
}

func TestDirectoryPrecompressed(t *testing.T) {
	f, _ := newFixture(t, map[string]string{
		"app.js": "plain", "app.js.br": "BR", "app.js.gz": "GZ", "app.js.zst": "ZST", "b.css": "plain", "b.css.gz": "GZ", "c.txt": "plain",
	}, nil)
	tags := map[string]bool{}
	for _, test := range []struct{ target, accept, text, coding, vary string }{
		{"/app.js", "", "plain", "", "Accept-Encoding"},
		{"/app.js", "gzip", "GZ", "gzip", "Accept-Encoding"},
		{"/app.js", "gzip, br", "BR", "br", "Accept-Encoding"},
		{"/app.js", "gzip, zstd;q=0.5, br;q=0.1", "GZ", "gzip", "Accept-Encoding"},
		{"/app.js", "zstd", "ZST", "zstd", "Accept-Encoding"},
		{"/app.js", "*", "BR", "br", "Accept-Encoding"},
		{"/app.js", "br;q=0, *", "ZST", "zstd", "Accept-Encoding"},
		{"/app.js", "br;q=x, gzip;q=2", "plain", "", "Accept-Encoding"},
		{"/b.css", "br", "plain", "", "Accept-Encoding"},
		{"/b.css", "br, gzip", "GZ", "gzip", "Accept-Encoding"},
		{"/c.txt", "br, gzip", "plain", "", ""},
		{"/app.js.br", "br", "BR", "", ""},
	} {
		resp, text := f.fetch("GET", test.target, "Accept-Encoding", test.accept)
		h := resp.Header
		want(t, test.target+" "+test.accept, fmt.Sprint(text, h.Get("Content-Encoding"), h.Get("Vary")), fmt.Sprint(test.text, test.coding, test.vary))
		if test.target == "/app.js" {
			want(t, "type", h.Get("Content-Type"), "text/javascript; charset=utf-8")
			tags[text+h.Get("Etag")] = true
		}
	}
	want(t, "tags of four representations", len(tags), 4)
}

func TestOutdatedCompressedCopyIsSkipped(t *testing.T) {
	f, dir := newFixture(t, map[string]string{"app.js": "plain", "app.js.br": "BR", "app.js.gz": "GZ"}, nil)
	second := time.Now().Add(-time.Minute).Truncate(time.Second)
	for name, modified := range map[string]time.Time{
		"app.js": second.Add(time.Second / 2), "app.js.gz": second, "app.js.br": second.Add(-time.Millisecond),
	} {
		if err := os.Chtimes(filepath.Join(dir, name), modified, modified); err != nil {
			t.Fatal(err)
		}
	}
	for accept, content := range map[string]string{"br": "plain", "br, gzip": "GZ"} {
		_, text := f.fetch("GET", "/app.js", "Accept-Encoding", accept)
		want(t, "the content for "+accept, text, content)
	}
}

// Reading a file that changes ends with an error, and a file that was just written has a weak ETag.
func TestModifiedFiles(t *testing.T) {
	f, dir := newFixture(t, map[string]string{"a.bin": strings.Repeat("a", 300_000)}, nil)
	name := filepath.Join(dir, "a.bin")
	touch := func(at time.Time) {
		t.Helper()
		if err := os.Chtimes(name, at, at); err != nil {
			t.Fatal(err)
		}
	}
	for what, change := range map[string]func() error{
		"shorter": func() error { return os.Truncate(name, 1000) },
		"other":   func() error { return os.WriteFile(name, []byte(strings.Repeat("b", 300_000)), 0o644) },
	} {
		resp, err := f.do("GET", "/a.bin")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(resp.Body, make([]byte, 500)); err != nil {
			t.Fatal(err)
		}
		if err := change(); err != nil {
			t.Fatal(err)
		}
		_, err = io.ReadAll(resp.Body)
		want(t, what, err, errChanged)
		resp.Body.Close()
		if err := os.WriteFile(name, []byte(strings.Repeat("a", 300_000)), 0o644); err != nil {
			t.Fatal(err)
		}
		touch(time.Now().Add(-time.Minute)) // so that the next write changes the timestamp
	}
	touch(time.Now().Add(time.Minute)) // in the future, so that it is recent however slow the test is
	resp, _ := f.fetch("GET", "/a.bin")
	if tag := resp.Header.Get("Etag"); !strings.HasPrefix(tag, "W/") {
		t.Errorf("written just now: %s", tag)
	}
	// If the directory is replaced, the new one is served immediately.
	if err := os.Rename(dir, dir+".old"); err != nil {
		t.Fatal(err)
	}
	_, err := f.do("GET", "/a.bin")
	want(t, "no directory", errors.Is(err, fs.ErrNotExist), true)
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	resp, _ = f.fetch("GET", "/a.bin")
	want(t, "another directory", resp.StatusCode, 404)
	want(t, "active", f.cfg.Active.Load(), 0)
}

// The cache stores each slice as soon as it is complete, so an error at the end of the body would come too late.
func TestOverwrittenFileYieldsNoNewBytes(t *testing.T) {
	for _, ranges := range []string{"", "bytes=1000-199999", "bytes=0-999,200000-"} {
		f, dir := newFixture(t, map[string]string{"a.bin": strings.Repeat("<", 300_000)}, nil)
		resp, err := f.do("GET", "/a.bin", "Range", ranges)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if _, err := io.ReadFull(resp.Body, make([]byte, 500)); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "a.bin"), []byte(strings.Repeat(">", 300_000)), 0o644); err != nil {
			t.Fatal(err)
		}
		rest, err := io.ReadAll(resp.Body)
		want(t, ranges+": the error", err, errChanged)
		want(t, ranges+": bytes of the new version", strings.Count(string(rest), ">"), 0)
	}
}

// A deploy that renames a new file over the old one does not end the downloads of the old file.
func TestReplacedFileIsReadToItsEnd(t *testing.T) {
	f, dir := newFixture(t, map[string]string{"a.bin": "old", "next.bin": "new"}, nil)
	resp, err := f.do("GET", "/a.bin")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if err := os.Rename(filepath.Join(dir, "next.bin"), filepath.Join(dir, "a.bin")); err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(resp.Body)
	want(t, "the error", err, nil)
	want(t, "the body", string(body), "old")
}

// Absolute symlinks and other Unicode normalization forms resolve to files inside the directory, and
// never outside it.
func TestAbsoluteSymlinksAndUnicodeForms(t *testing.T) {
	const composed, decomposed = "\u00fcber", "u\u0308ber"
	f, dir := newFixture(t, map[string]string{
		"v2/index.html": "new", "v2/" + composed + ".txt": "composed", decomposed + "/" + composed + "/\u00e4.txt": "mixed", decomposed + ".txt": "decomposed",
	}, nil)
	if err := os.MkdirAll(dir+"-not", 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(dir+"-not/secret.txt", []byte("secret"), 0o644); err != nil {
		t.Fatal(err)
	}
	for link, to := range map[string]string{
		"latest": filepath.Join(dir, "v2"), "again": filepath.Join(dir, "latest"), "page.html": filepath.Join(dir, "latest/index.html"),
		"whole": dir, "beside": dir + "-not", "back": dir + "/../" + filepath.Base(dir) + "-not", "loop": filepath.Join(dir, "loop"), "up": "latest/../../..",
	} {
		if err := os.Symlink(to, filepath.Join(dir, link)); err != nil {
			t.Fatal(err)
		}
	}
	for target, text := range map[string]string{
		"/latest/": "new", "/again/index.html": "new", "/page.html": "new", "/whole/v2/": "new", "/latest/u%CC%88ber.txt": "composed", "/v2/%C3%BCber.txt": "composed",
		"/%C3%BCber.txt": "decomposed", "/u%CC%88ber.txt": "decomposed", "/%C3%BCber/u%CC%88ber/a%CC%88.txt": "mixed",
		"/beside/secret.txt": "", "/back/secret.txt": "", "/loop": "", "/up/secret.txt": "", "/%C3%BC.txt": "", "/latest/../v2/": "",
	} {
		resp, got := f.fetch("GET", target)
		if resp.StatusCode == 404 {
			got = ""
		}
		want(t, target, got, text)
	}
}

// Nodes that have the same files compute the same ETags.
func TestETagDependsOnContent(t *testing.T) {
	files := map[string]string{"a.txt": "one", "b.txt": "two"}
	one, _ := newFixture(t, files, nil)
	two, dir := newFixture(t, files, nil)
	later := time.Now().Add(-10 * time.Second)
	if err := os.Chtimes(filepath.Join(dir, "a.txt"), later, later); err != nil {
		t.Fatal(err)
	}
	tag := func(f *fixture, target string) string {
		resp, _ := f.fetch("GET", target)
		return resp.Header.Get("Etag")
	}
	want(t, "the same content", tag(one, "/a.txt"), tag(two, "/a.txt"))
	if tag(one, "/a.txt") == tag(one, "/b.txt") {
		t.Error("another content has the same tag")
	}
}

func TestCharsetDetection(t *testing.T) {
	f, _ := newFixture(t, map[string]string{"utf8.html": "Gr\u00f6\u00dfe", "latin1.html": "<meta charset=iso-8859-1>Gr\xf6\xdfe", "a.json": "{}", "a.docx": "x", "A.LOG": "x"}, nil)
	for target, kind := range map[string]string{
		"/utf8.html": "text/html; charset=utf-8", "/latin1.html": "text/html", "/a.json": "application/json",
		"/a.docx": "application/vnd.openxmlformats-officedocument.wordprocessingml.document", "/A.LOG": "text/plain; charset=utf-8",
	} {
		resp, _ := f.fetch("GET", target)
		want(t, target, resp.Header.Get("Content-Type"), kind)
	}
}
