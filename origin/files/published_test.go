package files

import (
	"archive/tar"
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/iotest"

	"edgecdn/publish"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

const siteHost = "www.example.com"

type site struct {
	t      *testing.T
	sites  *publish.Sites
	table  *route.Table
	adjust func(*route.Route) // changes a copy of each request's route
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newSite(t *testing.T, host route.Host, files map[string]string) *site {
	host.Names, host.Origin = []string{siteHost}, route.Published
	s := &site{t: t, table: must(route.NewTable([]route.Host{host}))}
	s.table.SetLayouts(map[string]*route.Layout{route.Published: {}})
	s.sites = must(publish.Open(publish.Node{Name: "a", Dir: t.TempDir(), Host: func(string) string { return "" }}, slog.New(slog.DiscardHandler)))
	s.sites.Apply(publish.Config{}, [][]string{host.Names})
	var running sync.WaitGroup
	running.Go(func() { s.sites.Run(t.Context()) })
	t.Cleanup(running.Wait)
	s.publish(publish.Change{}, files)
	return s
}

func (s *site) publish(c publish.Change, files map[string]string) {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for name, text := range files {
		w.WriteHeader(&tar.Header{Name: name, Size: int64(len(text))})
		io.WriteString(w, text)
	}
	w.Close()
	to := must(s.sites.Site(siteHost, false))
	c.Action, c.Files = publish.Publish, must(to.Unpack(&archive, publish.WholeLimit)).Files
	must(to.Change(s.t.Context(), c))
}

// do sends a request, such as "/a" or "HEAD /a", with headers given as alternating names and values.
func (s *site) do(request string, fields ...string) (*http.Response, error) {
	method, target, _ := strings.Cut(request, "/")
	r := must(http.NewRequest(cmp.Or(strings.TrimSpace(method), "GET"), "/", nil))
	for i := 0; i < len(fields); i += 2 {
		r.Header.Add(fields[i], fields[i+1])
	}
	from := &message.Request{Method: r.Method, Scheme: "https", Host: siteHost, Target: "/" + target, Client: netip.MustParseAddrPort("192.0.2.1:1")}
	if from.Route, _ = s.table.Match(siteHost, from.Target); from.Route == nil {
		from.Route = must(s.table.Match(siteHost, "/"))
	}
	if s.adjust != nil {
		from.Route = new(*from.Route)
		s.adjust(from.Route)
	}
	return ServePublished(s.sites, r, from, from.Target, func(err error) error { return err })
}

// want checks the status and body of a response, and returns its header.
func (s *site) want(request, result string, fields ...string) http.Header {
	s.t.Helper()
	resp := must(s.do(request, fields...))
	defer resp.Body.Close()
	got := strings.TrimSpace(fmt.Sprintf("%d %s", resp.StatusCode, must(io.ReadAll(resp.Body))))
	want(s.t, fmt.Sprint(request, fields), got, result)
	return resp.Header
}

func wantHeaders(t *testing.T, h http.Header, pairs ...string) {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		want(t, pairs[i], strings.Join(h[pairs[i]], "|"), pairs[i+1])
	}
}

func etagOf(text string) string { return fmt.Sprintf(`"%x"`, sha256.Sum256([]byte(text))) }

const notFound, moved = "404 404 Not Found", "301 301 Moved Permanently"

// Routing sets ExactPathOnly if a file that the path implies, such as /secret.html for /secret, is restricted.
func TestRestrictedFileIsNotServedWithoutItsSuffix(t *testing.T) {
	s := newSite(t, route.Host{}, map[string]string{
		"secret.html": "secret", "caf\u00e9.html": "secret", "old/index.htm": "secret", "a.css": "public", "docs/index.html": "public",
		"_headers": "/*\n  X-Site: a\n",
	})
	implied := []string{"/secret", "/secret/", "/cafe%CC%81", "/old/"}
	for _, target := range implied {
		s.want(target, "200 secret")
	}
	s.adjust = func(r *route.Route) { r.ExactPathOnly = true }
	for _, target := range implied {
		wantHeaders(t, s.want(target, notFound), "X-Site", "a", "Etag", "")
	}
	s.want("/a.css", "200 public")
	s.want("/docs/", "200 public")
}

func TestPublishedPaths(t *testing.T) {
	s := newSite(t, route.Host{}, map[string]string{
		"index.html": "home", "empty": "", "docs/index.html": "docs", "404.html": "top", "docs/404.html": "near",
		"a/b/c/d/404.html": "deep", "_redirects": "/old /docs/ 302\n",
	})
	wantHeaders(t, s.want("/?a", "200 home"), "Content-Type", "text/html; charset=utf-8", "Etag", etagOf("home"), "Vary", "",
		"Cache-Control", "public, max-age=0, must-revalidate", "Surrogate-Control", "must-revalidate, max-age=86400")
	wantHeaders(t, s.want("HEAD /docs/", "200"), "Content-Length", "4")
	wantHeaders(t, s.want("/empty", "200"), "Content-Length", "0")
	wantHeaders(t, s.want("POST /", "405 405 Method Not Allowed"), "Allow", "GET, HEAD")
	wantHeaders(t, s.want("/docs?a=b", moved), "Location", "./docs/?a=b")
	wantHeaders(t, s.want("/old?a=b", "302 302 Found"), "Location", "/docs/?a=b")
	wantHeaders(t, s.want("/missing", "404 top", "Range", "bytes=0-0"), "Etag", "", "Surrogate-Control", "must-revalidate, max-age=0")
	for target, page := range map[string]string{
		"/docs/missing": "near", "/docs/.env": "near", "/docs/.git/config": "near", "/.env": "top", "/.git/docs/a": "top",
		"/a/b/c/d/.env": "deep", "/a/b/c/d/e/f/.env": "deep", "/a/b/c/.env": "top", "/_redirects": "top",
	} {
		s.want(target, "404 "+page)
	}
	s.adjust = func(r *route.Route) { r.RootNotFoundPageOnly = true }
	s.want("/docs/missing", "404 top")
	s.adjust = func(r *route.Route) { r.NoRootNotFoundPage = true }
	s.want("/missing", notFound)
	s.want("/docs/missing", "404 near")

	s.adjust = func(r *route.Route) { r.Preview = true }
	_, err := s.do("/")
	want(t, "a preview's route gets an error for the live site", err != nil, true)

	s.adjust = nil
	s.publish(publish.Change{SPA: true}, map[string]string{"index.html": "app"})
	wantHeaders(t, s.want("/users/7", "200 app"), "Vary", "")
	wantHeaders(t, s.want("/users/a.b", "200 app", "Accept", "image/png", "Accept", "TEXT/HTML"), "Vary", "Accept")
	wantHeaders(t, s.want("/users/a.b", notFound, "Accept", "*/*"), "Vary", "Accept")
	s.adjust = func(r *route.Route) { r.NoFixedTry = true }
	s.want("/users/7", notFound)
}

func TestPublishedRepresentations(t *testing.T) {
	s := newSite(t, route.Host{}, map[string]string{
		"a.js": "plain", "a.js.br": "BR", "a.js.gz": "GZ", "b.bin": "0123456789", "c.svgz": "\x1f\x8b",
		"_headers": "/b.bin\n  Content-Type: video/x-own\n",
	})
	wantHeaders(t, s.want("/a.js", "200 plain"), "Vary", "Accept-Encoding", "Content-Encoding", "")
	wantHeaders(t, s.want("/a.js", "200 BR", "Accept-Encoding", "gzip, br"), "Content-Encoding", "br", "Etag", etagOf("BR"))
	s.want("/a.js", "200 GZ", "Accept-Encoding", "gzip, br;q=0.5")
	wantHeaders(t, s.want("/c.svgz", "200 \x1f\x8b"), "Content-Encoding", "gzip")

	tag := etagOf("0123456789")
	s.want("/b.bin", "304", "If-None-Match", tag)
	s.want("/b.bin", "200 0123456789", "If-Modified-Since", "Mon, 02 Jan 2006 15:04:05 GMT")
	wantHeaders(t, s.want("/b.bin", "206 23", "Range", "bytes=2-3"), "Content-Type", "video/x-own", "Accept-Ranges", "bytes")
	parts := must(s.do("/b.bin", "Range", "bytes=0-0,9-9"))
	defer parts.Body.Close()
	want(t, "multipart", strings.HasPrefix(parts.Header.Get("Content-Type"), "multipart/byteranges"), true)
	want(t, "parts with the site's type", bytes.Count(must(io.ReadAll(parts.Body)), []byte("video/x-own")), 2)

	s.publish(publish.Change{}, map[string]string{"b.bin": "abcdefghij"})
	s.want("/b.bin", "206 89", "Range", "bytes=8-", "If-Range", tag)
	s.want("/b.bin", "200 abcdefghij", "If-Range", tag)
	s.want("/b.bin", "200 abcdefghij", "Range", "bytes=8-", "If-Range", etagOf("unknown"))
}

func TestSiteHeadersDescribeOnlyTheRequestedFile(t *testing.T) {
	files := map[string]string{
		"a.js": "plain", "a.js.br": "BR", "404.html": "missing", "app.html": "app",
		"_redirects": "/old /a.js\n/app/* /app.html 200\n",
		"_headers": "/*\n  Content-Type: text/x-own\n  Content-Encoding: own\n  Vary: Origin\n  X-Site: a\n" +
			"  Cache-Control: Public, max-age=60, s-maxage=600, private\n",
	}
	s := newSite(t, route.Host{}, files)
	const own, standard = "Public, max-age=60, s-maxage=600, private", "public, max-age=0, must-revalidate"
	wantHeaders(t, s.want("/a.js", "200 plain"), "Content-Type", "text/x-own", "Content-Encoding", "own", "Vary", "Accept-Encoding|Origin",
		"Cache-Control", own, "Surrogate-Control", "must-revalidate, max-age=86400, "+message.ClientTTLDirective)
	wantHeaders(t, s.want("/a.js", "200 BR", "Accept-Encoding", "br"), "Content-Encoding", "br", "Content-Type", "text/x-own")
	wantHeaders(t, s.want("/old", moved), "Content-Type", "text/plain; charset=utf-8", "Cache-Control", own)
	for target, result := range map[string]string{"/b.js": "404 missing", "/app/b.js": "200 app"} {
		wantHeaders(t, s.want(target, result), "Content-Type", "text/html; charset=utf-8", "Content-Encoding", "", "Cache-Control", standard, "X-Site", "a")
	}
	s = newSite(t, route.Host{Access: route.Access{Ask: &route.Ask{Origin: "auth"}}}, files)
	wantHeaders(t, s.want("/a.js", "200 plain"), "Cache-Control", "private, max-age=60")
}

func TestSiteRulesRespectAccessAndKeys(t *testing.T) {
	files := map[string]string{"open.html": "open", "staff/a.html": "secret", "_redirects": "/in /staff/a.html 200\n/ok /open.html 200\n"}
	staff := route.Path{Path: "/staff/*", Access: route.Access{Allow: []string{"198.51.100.0/24"}}}
	personal := "private, no-store|" + message.LoginDirective
	s := newSite(t, route.Host{Routes: []route.Path{staff}}, files)
	wantHeaders(t, s.want("/in", notFound), "Cache-Control", personal, "Surrogate-Control", "")
	wantHeaders(t, s.want("/ok", "200 open"), "Cache-Control", "public, max-age=0, must-revalidate")

	files["_redirects"] = "https://other.example.com/* /open.html 200!\n"
	s.publish(publish.Change{}, files)
	for keyHost, shared := range map[*bool]bool{nil: true, new(true): true, new(false): false} {
		s.adjust = func(r *route.Route) { r.Key.Host = keyHost }
		want(t, "a result that depends on the host is shared", s.want("/open", "200 open").Get("Surrogate-Control") != "", shared)
	}
}

func TestRewrittenRequestIsNotRedirectedToItself(t *testing.T) {
	s := newSite(t, route.Host{}, map[string]string{"a/index.html": "a", "_redirects": "/a/* /a/ 301\n"})
	for sent, status := range map[string]int{"/a/": http.StatusNotFound, "/a/b": http.StatusMovedPermanently} {
		from := &message.Request{Method: "GET", Host: siteHost, Target: sent, Route: must(s.table.Match(siteHost, sent))}
		resp := must(ServePublished(s.sites, must(http.NewRequest("GET", "/", nil)), from, "/a/index.md", nil))
		resp.Body.Close()
		want(t, "the status for "+sent, resp.StatusCode, status)
	}
}

func TestPublishedBodyFailsUnlessComplete(t *testing.T) {
	failed := errors.New("failed")
	for _, c := range []struct {
		content io.Reader
		length  int64
		want    error
	}{
		{strings.NewReader("abc"), 3, nil}, {strings.NewReader("ab"), 3, failed},
		{io.MultiReader(strings.NewReader("abc"), iotest.ErrReader(io.ErrClosedPipe)), 3, failed},
	} {
		_, err := io.ReadAll(&publishedBody{io.NopCloser(c.content), c.length, func(error) error { return failed }})
		want(t, "error", err, c.want)
	}
}
