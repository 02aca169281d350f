package admin

import (
	"archive/tar"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"edgecdn/internal/unit"
	"edgecdn/publish"
)

func newSitesServer(t *testing.T) *Server {
	t.Helper()
	s, _, _ := newTestServer(t, &fakeNode{sites: newSites(t)})
	return s
}

func newSites(t *testing.T) *publish.Sites {
	t.Helper()
	sites, err := publish.Open(publish.Node{Name: "a", Dir: t.TempDir(), Host: func(string) string { return "" }}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	sites.Apply(publish.Config{Bytes: unit.MiB}, [][]string{{"a.example"}, {"b.example", "shop.example"}})
	var running sync.WaitGroup
	running.Go(func() { sites.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return sites
}

func tarOf(name, content string) string {
	var b strings.Builder
	w := tar.NewWriter(&b)
	w.WriteHeader(&tar.Header{Name: name, Size: int64(len(content))})
	io.WriteString(w, content)
	w.Close()
	return b.String()
}

func TestSitesAPI(t *testing.T) {
	s := newSitesServer(t)
	all := addToken(t, s, Token{Name: "all", Scopes: []string{"publish", "drain"}})
	ci := addToken(t, s, Token{Name: "ci", Scopes: []string{"publish"}, Hosts: []string{"a.example", "b.example"}})
	hash := fmt.Sprintf("%x", sha256.Sum256([]byte("home")))
	list := func(path string, size int) string {
		return fmt.Sprintf(`{"files":[{"path":%q,"sha256":%q,"size":%d}]}`, path, hash, size)
	}
	large := tarOf(hash, strings.Repeat("x", bodyBytesMax+1))
	for _, tt := range []struct {
		token, method, path, body string
		status                    int
		want                      string
	}{
		{all, "PUT", "/b.example", tarOf("index.html", "home"), 200, `"applied"`},
		{ci, "PUT", "/b.example", tarOf("index.html", "mine"), 403, "shop.example"},
		{ci, "DELETE", "/shop.example", "", 403, "shop.example"},
		{all, "GET", "/shop.example/export", "", 200, "home"},
		{all, "GET", "/shop.example/export?version=x", "", 422, "0 versions begin"},
		{ci, "GET", "/b.example/export", "", 403, "shop.example"},
		{ci, "GET", "/a.example/export", "", 422, "nothing is published"},
		{ci, "GET", "", "", 200, `"sites": []`},
		{all, "GET", "?host=shop.example", "", 200, `"b.example"`},
		{ci, "POST", "/a.example/rollback", "", 422, "nothing is published"},
		{ci, "POST", "/a.example/forget", "", 422, "nothing is published"},
		{ci, "DELETE", "/a.example", "", 422, "nothing is published"},
		{ci, "PUT", "/a.example", list("index.html", 4), 422, "not uploaded"}, // even though another site has the file
		{ci, "POST", "/a.example/missing", list("index.html", 4), 200, hash},
		{ci, "POST", "/a.example/missing", list("../x", 4), 422, "out of the directory"},
		{ci, "POST", "/a.example/missing", list("x", 2<<20), 507, "node a: publish.bytes"},
		{ci, "POST", "/a.example/missing", list("x", 960<<10), 507, "its share of publish.bytes"},
		{ci, "POST", "/a.example/files", tarOf(hash, strings.Repeat("x", 960<<10)), 507, "its share of publish.bytes"},
		{ci, "PUT", "/a.example", tarOf("x", strings.Repeat("x", 960<<10)), 507, "its share of publish.bytes"},
		{all, "POST", "/a.example/missing", list("x", 960<<10), 200, hash},
		{ci, "POST", "/a.example/files", large, 507, "publish.bytes"},
		{ci, "PUT", "/a.example", large, 507, "publish.bytes"},
		{ci, "POST", "/a.example/files", tarOf("index.html", "home"), 422, "not a SHA-256"},
		{ci, "POST", "/a.example/files", tarOf(hash, "home"), 200, ""},
		{ci, "PUT", "/a.example", list("index.html", 5), 422, "a different size"},
		{ci, "PUT", "/a.example?without=b", list("index.html", 4), 403, "scope drain"},
		{all, "PUT", "/a.example?without=b", list("index.html", 4), 422, "no node is named"},
		{ci, "PUT", "/a.example?spa=true&timeout=10m", list("index.html", 4), 200, `"actor": "ci"`},
		{ci, "PUT", "/a.example?path=/docs/", tarOf("a.js", "js"), 200, `"files": 2`},
		{ci, "PUT", "/a.example?path=..", tarOf("a.js", "js"), 422, "out of the directory"},
		{ci, "PUT", "/a.example", tarOf("/dist/a.js", "js"), 422, "all were skipped"},
		{ci, "PUT", "/a.example", "<html>", 422, "not a complete tar"},
		{ci, "PUT", "/a.example?timeout=60", "", 400, "such as 90s"},
		{ci, "POST", "/a.example/rollback", "", 200, `"retained": 1`},
		{ci, "POST", "/a.example/forget", "", 200, `"retained": 0`},
		{ci, "DELETE", "/a.example", "", 200, `"converged": true`},
		{all, "GET", "?host=c.example", "", 404, "origin: published"},
		{all, "GET", "?hots=a.example", "", 400, "hots"},
	} {
		a := testRequest{method: tt.method, path: "/v1/sites" + tt.path, authorization: "Bearer " + tt.token, body: tt.body}
		if !strings.HasPrefix(tt.body, "{") {
			a.header = []string{"Content-Type", "application/x-tar"}
		}
		if w := s.do(a); w.Code != tt.status || !strings.Contains(w.Body.String(), tt.want) {
			t.Errorf("%s %s: %d %s, want %d with %q", tt.method, tt.path, w.Code, w.Body, tt.status, tt.want)
		}
	}
	for _, e := range s.siteEndpoints()[1:] {
		for query, want := range map[string]int{"": 404, "?typo=1": 400} {
			if w := s.do(testRequest{method: e.method, path: strings.Replace(e.path, "{host}", "c.example", 1) + query, authorization: "Bearer " + all}); w.Code != want {
				t.Errorf("%s %s%s: %d, want %d", e.method, e.path, query, w.Code, want)
			}
		}
	}
}

// Uploads are limited, and do not block a rollback.
func TestSitesUploadLimit(t *testing.T) {
	s := newSitesServer(t)
	put := testRequest{method: "PUT", path: "/v1/sites/a.example", authorization: "Bearer " + addToken(t, s, Token{Name: "ci", Scopes: []string{"publish"}})}
	var uploads sync.WaitGroup
	defer uploads.Wait()
	for range uploadsMax {
		body, w := io.Pipe()
		defer w.Close()
		r := put.build()
		r.Body = body
		uploads.Go(func() { s.serve(r) })
		io.WriteString(w, "x") // returns when the handler reads
	}
	if w := s.do(put); w.Code != 429 {
		t.Errorf("one more upload: %d", w.Code)
	}
	other := addToken(t, s, Token{Name: "other", Scopes: []string{"publish"}})
	missing := testRequest{method: "POST", path: "/v1/sites/b.example/missing", authorization: "Bearer " + other}
	missing.body = fmt.Sprintf(`{"files":[{"path":"a","sha256":"%x","size":0}]}`, sha256.Sum256(nil))
	if w := s.do(missing); w.Code != 200 {
		t.Errorf("an upload of another token: %d %s", w.Code, w.Body)
	}
	put.method, put.path = "POST", put.path+"/rollback"
	if w := s.do(put); w.Code != 422 {
		t.Errorf("rollback: %d", w.Code)
	}
}
