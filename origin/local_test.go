package origin

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A directory gets its settings from the origin, and its failures are counted by kind.
func TestDirectoryOrigin(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "public")
	if err := os.MkdirAll(filepath.Join(dir, "docs"), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"index.html", ".env", "docs.html"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(name), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	plain := newFixture(t, Config{Directory: dir})
	custom := newFixture(t, Config{Directory: dir, Index: "docs.html", Dotfiles: true, CacheControl: "max-age=60", Try: []string{"{path}", "{path}.html"}})
	for _, test := range []struct {
		origin         *fixture
		target, result string
	}{
		{plain, "/", "index.html"},
		{plain, "/.env", "404 Not Found\n"},
		{plain, "/docs", "301 Moved Permanently\n"},
		{custom, "/", "max-age=60docs.html"},
		{custom, "/.env", "max-age=60.env"},
		{custom, "/docs", "max-age=60docs.html"},
	} {
		resp, text := test.origin.get(test.target)
		want(t, test.target, resp.Header.Get("Cache-Control")+text, test.result)
	}

	stats := plain.stats()
	resp, err := plain.do("GET", "/", nil)
	if err != nil {
		t.Fatal(err)
	}
	want(t, "active", stats.Active.Load(), 1)
	if err := os.Truncate(filepath.Join(dir, "index.html"), 1); err != nil {
		t.Fatal(err)
	}
	_, err = io.ReadAll(resp.Body)
	wantKind(t, "truncated file", err, KindResponseIncomplete)
	resp.Body.Close()
	_, err = plain.do("GET", "/a b", nil)
	wantKind(t, "invalid target", err, KindRequest)
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	_, err = plain.do("GET", "/", nil)
	wantKind(t, "no directory", err, KindInternal)
	for _, kind := range []Kind{KindResponseIncomplete, KindRequest, KindInternal} {
		want(t, string(kind), stats.Errors[kind.index()].Load(), 1)
	}
	want(t, "requests and active", fmt.Sprint(stats.Requests.Load(), stats.Active.Load()), "6 0")
}

func TestInvalidDirectoryConfig(t *testing.T) {
	_, err := New(map[string]Config{"o": {Directory: filepath.Join(t.TempDir(), "none")}}, nil)
	if err == nil || !strings.Contains(err.Error(), "origin o: directory: ") {
		t.Errorf("got %v", err)
	}
	var problems []string
	Config{Directory: "x", URL: "http://y", Index: "a/b", Protocol: "h2", CacheControl: "a\nb"}.Validate(func(path, _ string) { problems = append(problems, path) })
	want(t, "problems", strings.Join(problems, " "), "index cache_control url protocol")
}
