package e2e

import (
	"bytes"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"regexp"
	"strings"
	"testing"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

// A step is a request and the expected response.
type step struct {
	method          string   // GET if empty
	requestHeader   []string // name, value, ...
	retryUntilMatch bool     // repeat the request until the response matches
	wantStatus      int      // 200 if zero
	// cacheStatus and body are patterns for the Cache-Status header and the decoded body. An empty body
	// matches anything, and "CSS" stands for compressibleCSS.
	cacheStatus, body string
	// wantHeader has pairs of name and pattern. An empty pattern means that the header must be absent.
	wantHeader     []string
	earlyHintsLink string // Link header of a preceding 103, except over HTTP/1.1
	// wantTrailer is the expected value of the X-Check trailer.
	wantTrailer string
}

// compressibleCSS is the body of the compression scenarios.
var compressibleCSS = strings.Repeat("body { color: red }\n", 100)

const (
	etagV1  = `"v1"`
	cssType = "Content-Type:text/css"
)

// cachingScenarios repeat, over real sockets, scenarios that the cache's unit tests run in virtual
// time. The targets are served by the sample origin. To avoid waiting, responses that must be stale
// have little or no freshness left when they arrive.
var cachingScenarios = []struct {
	name   string
	target string
	steps  []step
}{
	{"hit", scriptedResponseTarget("body", "x", "header", "Cache-Control:max-age=60", "header", "Age:5"), []step{
		{cacheStatus: missPattern, body: "x", wantHeader: []string{"Age", "^5$"}},
		{cacheStatus: hitPattern, body: "x", wantHeader: []string{"Age", `^\d+$`, "Via", `^1\.1 edge$`}},
	}},
	{"head", scriptedResponseTarget("body", "hello", "header", "Cache-Control:max-age=60"), []step{
		{method: "HEAD", cacheStatus: "edge; fwd=uri-miss", wantHeader: []string{"Content-Length", "^5$"}}, // forwarded without caching, because of the query
		{cacheStatus: missPattern},
		{cacheStatus: `edge; (hit; ttl=\d+|fwd=uri-miss; ttl=\d+; stored; collapsed)`, body: "hello", wantHeader: []string{"X-Origin-Count", "^2$"}},
		{method: "HEAD", cacheStatus: hitPattern, wantHeader: []string{"Content-Length", "^5$"}},
	}},
	{"conditions of clients", scriptedResponseTarget("body", "tagged", "etag", etagV1, "header", "Cache-Control:max-age=60", "header", "Last-Modified:Mon, 01 Jan 2024 00:00:00 GMT"), []step{
		{cacheStatus: missPattern, body: "tagged"},
		{requestHeader: []string{"If-None-Match", `"0", W/"v1"`}, wantStatus: 304, cacheStatus: hitPattern, wantHeader: []string{"ETag", `^"v1"$`, "Content-Type", ""}},
		{requestHeader: []string{"If-None-Match", `"other"`}, cacheStatus: hitPattern, body: "tagged"},
		{requestHeader: []string{"If-Modified-Since", "Mon, 01 Jan 2024 00:00:00 GMT"}, wantStatus: 304, cacheStatus: hitPattern},
		{requestHeader: []string{"If-Modified-Since", "Sun, 31 Dec 2023 00:00:00 GMT"}, cacheStatus: hitPattern, body: "tagged"},
		{requestHeader: []string{"If-Match", `"v1"`}, cacheStatus: hitPattern, body: "tagged"},
		{method: "HEAD", requestHeader: []string{"If-None-Match", "*"}, wantStatus: 304, cacheStatus: hitPattern},
	}},
	{"stale and validated", scriptedResponseTarget("body", "x", "etag", etagV1, "header", "Cache-Control:max-age=0"), []step{
		{cacheStatus: missMaybeStale, body: "x", wantHeader: []string{"X-Origin-Count", "^1$"}},
		{cacheStatus: `edge; fwd=stale; fwd-status=304; ttl=-?\d+; stored`, body: "x", wantHeader: []string{"X-Origin-Count", "^2$"}},
		{requestHeader: []string{"If-None-Match", etagV1}, wantStatus: 304, cacheStatus: `edge; fwd=stale; ttl=-?\d+; stored`},
	}},
	{"goes stale", scriptedResponseTarget("body", "x", "etag", etagV1, "header", "Cache-Control:max-age=60", "header", "Age:59"), []step{
		{cacheStatus: missMaybeStale, body: "x"},
		{retryUntilMatch: true, cacheStatus: `edge; fwd=stale; fwd-status=304; ttl=-?\d+; stored`, body: "x"},
	}},
	{"stale-while-revalidate", scriptedResponseTarget("body", "x", "header", "Cache-Control:max-age=0, stale-while-revalidate=600"), []step{
		{cacheStatus: missMaybeStale, wantHeader: []string{"X-Origin-Count", "^1$"}},
		{cacheStatus: `edge; hit; ttl=-?\d+`, wantHeader: []string{"X-Origin-Count", "^1$"}},
		{retryUntilMatch: true, cacheStatus: `edge; hit; ttl=-?\d+`, wantHeader: []string{"X-Origin-Count", "^([2-9]|\\d\\d+)$"}},
	}},
	{"stale-if-error", scriptedResponseTarget("body", "x", "fail", "2", "header", "Cache-Control:max-age=0, stale-if-error=600"), []step{
		{cacheStatus: missMaybeStale, body: "x"},
		{cacheStatus: `edge; fwd=stale; fwd-status=503; ttl=-?\d+; detail=stale-if-error`, body: "x", wantHeader: []string{"X-Origin-Count", "^1$"}},
		{cacheStatus: `edge; fwd=stale; ttl=-?\d+; stored`, body: "x", wantHeader: []string{"X-Origin-Count", "^3$"}},
	}},
	{"vary", scriptedResponseTarget("echo", "Accept-Language", "header", "Cache-Control:max-age=60", "header", "Vary:Accept-Language"), []step{
		{requestHeader: []string{"Accept-Language", "de"}, cacheStatus: missPattern, body: "Accept-Language: de\n"},
		{requestHeader: []string{"Accept-Language", "fr"}, cacheStatus: `edge; fwd=vary-miss; ttl=\d+; stored`, body: "Accept-Language: fr\n"},
		{requestHeader: []string{"Accept-Language", "de"}, cacheStatus: hitPattern, body: "Accept-Language: de\n"},
		{requestHeader: []string{"Accept-Language", "fr"}, cacheStatus: hitPattern, body: "Accept-Language: fr\n"},
	}},
	{"ranges", scriptedResponseTarget("body", "0123456789", "etag", etagV1, "header", "Cache-Control:max-age=60"), []step{
		{cacheStatus: missPattern, body: "0123456789"},
		{requestHeader: []string{"Range", "bytes=2-4"}, wantStatus: 206, cacheStatus: hitPattern, body: "234", wantHeader: []string{"Content-Range", "^bytes 2-4/10$"}},
		{requestHeader: []string{"Range", "bytes=-3"}, wantStatus: 206, cacheStatus: hitPattern, body: "789"},
		{requestHeader: []string{"Range", "bytes=0-1,-2"}, wantStatus: 206, cacheStatus: hitPattern, body: `bytes 0-1/10 01\nbytes 8-9/10 89\n`, wantHeader: []string{"Content-Type", "^multipart/byteranges; boundary="}},
		{requestHeader: []string{"Range", "bytes=10-"}, wantStatus: 416, cacheStatus: hitPattern, wantHeader: []string{"Content-Range", `^bytes \*/10$`}},
		{requestHeader: []string{"Range", "bytes=1-1", "If-Range", etagV1}, wantStatus: 206, cacheStatus: hitPattern, body: "1"},
		{requestHeader: []string{"Range", "bytes=1-1", "If-Range", `"v0"`}, cacheStatus: hitPattern, body: "0123456789"},
	}},
	{"range of a miss", scriptedResponseTarget("size", "10", "ranges", "1", "etag", etagV1, "header", "Cache-Control:max-age=60"), []step{
		{requestHeader: []string{"Range", "bytes=-2"}, wantStatus: 206, cacheStatus: `edge; fwd=uri-miss; ttl=\d+; stored`, wantHeader: []string{"Content-Range", "^bytes 8-9/10$", "Content-Length", "^2$"}},
		{requestHeader: []string{"Range", "bytes=0-1"}, wantStatus: 206, cacheStatus: hitPattern, wantHeader: []string{"Content-Range", "^bytes 0-1/10$"}},
		{cacheStatus: hitPattern, wantHeader: []string{"X-Origin-Count", "^1$", "Content-Length", "^10$"}},
	}},
	{"unsafe methods", scriptedResponseTarget("body", "x", "header", "Cache-Control:max-age=60"), []step{
		{cacheStatus: missPattern, wantHeader: []string{"X-Origin-Count", "^1$"}},
		{cacheStatus: hitPattern},
		{method: "POST", cacheStatus: "edge; fwd=method"},
		{cacheStatus: missPattern, wantHeader: []string{"X-Origin-Count", "^3$"}},
		{method: "DELETE", cacheStatus: "edge; fwd=method"},
		{cacheStatus: missPattern},
	}},
	{"set-cookie", scriptedResponseTarget("body", "x", "header", "Cache-Control:max-age=60", "header", "Set-Cookie:a=b"), []step{
		{cacheStatus: "edge; fwd=uri-miss; detail=set-cookie", wantHeader: []string{"Set-Cookie", "^a=b$"}},
		{cacheStatus: "edge; fwd=uri-miss; detail=hit-for-miss", wantHeader: []string{"X-Origin-Count", "^2$"}},
	}},
	{"targeted", scriptedResponseTarget("body", "x", "header", "Cache-Control:no-store", "header", "CDN-Cache-Control:max-age=60"), []step{
		{cacheStatus: missPattern},
		{cacheStatus: hitPattern, wantHeader: []string{"Cache-Control", "^no-store$", "CDN-Cache-Control", "^max-age=60$"}},
	}},
	{"what the origin is told", scriptedResponseTarget("echo", "Via", "echo", "CDN-Loop", "echo", "X-Forwarded-Host", "echo", "Range", "header", "Cache-Control:max-age=60"), []step{
		{requestHeader: []string{"Via", "1.0 before", "CDN-Loop", "other", "X-Forwarded-Host", "evil.test"}, cacheStatus: missPattern,
			body: `Via: 1\.0 before, (1\.1|2|3) edge\nCDN-Loop: other, edge;id=[0-9a-f]+\nX-Forwarded-Host: 127\.0\.0\.1(:\d+)?\nRange: \n`},
	}},
	{"early hints", scriptedResponseTarget("body", "x", "early", "Link:</a.css>;rel=preload", "header", "Cache-Control:max-age=60"), []step{
		{cacheStatus: missPattern, body: "x", earlyHintsLink: "</a.css>;rel=preload", wantHeader: []string{"Link", ""}},
		{cacheStatus: hitPattern, body: "x"},
	}},
	{"early hints that pass", scriptedResponseTarget("body", "x", "early", "Link:</a.css>;rel=preload", "header", "Cache-Control:no-store"), []step{
		{cacheStatus: "edge; fwd=uri-miss; detail=no-store", earlyHintsLink: "</a.css>;rel=preload"},
		{cacheStatus: "edge; fwd=uri-miss; detail=hit-for-miss", earlyHintsLink: "</a.css>;rel=preload"},
	}},
	{"trailers", scriptedResponseTarget("body", "x", "trailer", "X-Check:42", "header", "Cache-Control:max-age=60"), []step{
		{cacheStatus: missPattern, body: "x", wantTrailer: "42"},
		{cacheStatus: hitPattern, body: "x", wantTrailer: "42"},
	}},
	{"trailers that pass", scriptedResponseTarget("body", "x", "trailer", "X-Check:42", "header", "Cache-Control:no-store"), []step{
		{cacheStatus: "edge; fwd=uri-miss; detail=no-store", body: "x", wantTrailer: "42"},
	}},
	{"coded here", scriptedResponseTarget("body", compressibleCSS, "etag", etagV1, "header", "Cache-Control:max-age=60", "header", cssType), []step{
		{requestHeader: []string{"Accept-Encoding", "gzip, br, zstd"}, cacheStatus: missPattern, body: "CSS", wantHeader: []string{"Content-Encoding", "^gzip$", "Vary", "^Accept-Encoding$", "ETag", `^"v1-edge-gzip-stream"$`}},
		{retryUntilMatch: true, requestHeader: []string{"Accept-Encoding", "gzip, br, zstd"}, cacheStatus: hitPattern, body: "CSS", wantHeader: []string{"Content-Encoding", "^br$", "ETag", `^"v1-edge-br"$`, "Vary", "^Accept-Encoding$"}},
		{retryUntilMatch: true, requestHeader: []string{"Accept-Encoding", "gzip, br;q=0.5, zstd;q=0.1"}, cacheStatus: hitPattern, body: "CSS", wantHeader: []string{"Content-Encoding", "^gzip$"}},
		{retryUntilMatch: true, requestHeader: []string{"Accept-Encoding", "zstd, *;q=0.1"}, cacheStatus: hitPattern, body: "CSS", wantHeader: []string{"Content-Encoding", "^zstd$"}},
		{requestHeader: []string{"Accept-Encoding", "br;q=0, gzip;q=0"}, cacheStatus: hitPattern, body: "CSS", wantHeader: []string{"Content-Encoding", "", "ETag", `^"v1"$`, "X-Origin-Count", "^1$"}},
		{requestHeader: []string{"Accept-Encoding", "br", "If-None-Match", `"v1-edge-br"`}, wantStatus: 304, cacheStatus: hitPattern, wantHeader: []string{"ETag", `^"v1-edge-br"$`}},
	}},
	{"decoded here", scriptedResponseTarget("body", compressibleCSS, "gzip", "1", "etag", etagV1, "header", "Cache-Control:max-age=60", "header", cssType), []step{
		{requestHeader: []string{"Accept-Encoding", "gzip"}, cacheStatus: missPattern, body: "CSS", wantHeader: []string{"Content-Encoding", "^gzip$", "ETag", `^"v1"$`}},
		{requestHeader: []string{"Accept-Encoding", "br"}, cacheStatus: hitPattern, body: "CSS", wantHeader: []string{"Content-Encoding", "", "ETag", `^"v1-edge-identity"$`, "Vary", "^Accept-Encoding$"}},
		{requestHeader: []string{"Accept-Encoding", "gzip"}, cacheStatus: hitPattern, body: "CSS", wantHeader: []string{"Content-Encoding", "^gzip$", "X-Origin-Count", "^1$"}},
	}},
}

// TestCaching runs each scenario over each protocol, with a separate URL for each.
func TestCaching(t *testing.T) {
	n := startEdge(t, startOrigin(t))
	for _, protocol := range protocols {
		c := newClient(t, n, protocol)
		for _, scenario := range cachingScenarios {
			t.Run(protocol+"/"+scenario.name, func(t *testing.T) {
				target := scenario.target + "&for=" + protocol
				for i, s := range scenario.steps {
					problem := s.run(t, c, target)
					if s.retryUntilMatch && problem != "" {
						eventually(t, fmt.Sprintf("step %d", i+1), func() bool { problem = s.run(t, c, target); return problem == "" })
					}
					if problem != "" {
						t.Errorf("step %d: %s", i+1, problem)
					}
				}
			})
		}
	}
}

// run sends the step's request. It returns a description of the first mismatch, or "".
func (s *step) run(t *testing.T, c *client, target string) string {
	t.Helper()
	method, status := "GET", 200
	if s.method != "" {
		method = s.method
	}
	if s.wantStatus != 0 {
		status = s.wantStatus
	}
	var early string
	trace := &httptrace.ClientTrace{Got1xxResponse: func(code int, header textproto.MIMEHeader) error {
		if code == 103 {
			early = header.Get("Link")
		}
		return nil
	}}
	var upload io.Reader
	if method == "POST" {
		upload = strings.NewReader("upload")
	}
	req := c.request(t, method, target, upload)
	for i := 0; i < len(s.requestHeader); i += 2 {
		req.Header.Set(s.requestHeader[i], s.requestHeader[i+1])
	}
	a := c.do(t, req.WithContext(httptrace.WithClientTrace(req.Context(), trace)))
	body, err := a.decodedBody()
	wantEarly := s.earlyHintsLink
	if a.ProtoMajor == 1 {
		wantEarly = ""
	}
	switch got := a.Header.Get("Cache-Status"); {
	case err != nil:
		return "body: " + err.Error()
	case a.StatusCode != status:
		return fmt.Sprintf("status %d, want %d", a.StatusCode, status)
	case !matches(s.cacheStatus, got):
		return fmt.Sprintf("Cache-Status %q, want %s", got, s.cacheStatus)
	case s.body == "CSS" && body != compressibleCSS, s.body != "" && s.body != "CSS" && !matches(s.body, body), (method == "HEAD" || status == 304) && body != "":
		return fmt.Sprintf("body %.100q, want %.100q", body, s.body)
	case early != wantEarly:
		return fmt.Sprintf("early hints %q, want %q", early, wantEarly)
	case a.Trailer.Get("X-Check") != s.wantTrailer:
		return fmt.Sprintf("trailers %v, want %q", a.Trailer, s.wantTrailer)
	}
	for i := 0; i < len(s.wantHeader); i += 2 {
		name, want := s.wantHeader[i], s.wantHeader[i+1]
		got := strings.Join(a.Header.Values(name), ", ")
		if want == "" && got != "" || want != "" && !regexp.MustCompile(want).MatchString(got) {
			return fmt.Sprintf("%s %q, want %s", name, got, want)
		}
	}
	return ""
}

func matches(pattern, text string) bool {
	return regexp.MustCompile(`(?s)^(` + pattern + `)$`).MatchString(text)
}

// decodedBody returns the body without its content coding. For multipart/byteranges it returns one line
// per part, with the Content-Range and the content.
func (a fullResponse) decodedBody() (string, error) {
	raw, err := io.Reader(strings.NewReader(a.body)), error(nil)
	switch a.Header.Get("Content-Encoding") {
	case "br":
		raw = brotli.NewReader(raw)
	case "gzip":
		raw, err = gzip.NewReader(raw)
	case "zstd":
		raw, err = zstd.NewReader(raw, zstd.WithDecoderConcurrency(1))
	}
	if err != nil || a.Request.Method == http.MethodHead || a.body == "" {
		return a.body, err
	}
	kind, params, _ := mime.ParseMediaType(a.Header.Get("Content-Type"))
	if kind != "multipart/byteranges" {
		var text bytes.Buffer
		_, err = text.ReadFrom(raw)
		return text.String(), err
	}
	var text strings.Builder
	for parts := multipart.NewReader(raw, params["boundary"]); ; {
		part, err := parts.NextPart()
		if err == io.EOF {
			return text.String(), nil
		}
		if err != nil {
			return "", err
		}
		content, err := io.ReadAll(part)
		if err != nil {
			return "", err
		}
		fmt.Fprintf(&text, "%s %s\n", part.Header.Get("Content-Range"), content)
	}
}

// A node that is its own origin responds with 508 instead of looping forever (RFC 8586).
func TestLoopIsDetected(t *testing.T) {
	n := newNode(t)
	n.args = []string{"serve", "--origin", "http://" + n.http, "--http", n.http, "--https", n.https, "--admin", n.admin, "--data", n.dataDir}
	n.start(t)
	for _, protocol := range protocols {
		a := newClient(t, n, protocol).get(t, "/"+protocol)
		a.want(t, 508, "edge")
		if got := a.Header.Get("Proxy-Status"); got != "edge; error=proxy_loop_detected" {
			t.Errorf("%s: Proxy-Status %q", protocol, got)
		}
	}
}
