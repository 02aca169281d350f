package main

// cookies.go counts what static files cost the origin if their visitors have cookies. nginx stores the response to
// any cookie. edge stores only what a guest gets, which takes further requests.

import (
	"context"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

const cookiesText = "Requests that reach the origin; **lower is better**. " +
	"One client sends %d requests for %d files to an empty cache, in which all files fit. " +
	"Popularity follows Zipf's law with the exponent 0.9. Images are in %d folders, and one file in 250 is a video " +
	"that is read in ranges. The origin sends `max-age` without `public`, as nginx's `expires` does. " +
	"In *the mix*, 25 %% of the requests have no cookie, 45 %% only cookies for analytics and consent, " +
	"20 %% also a language, and 10 %% also a session. These shares are an assumption. " +
	"nginx stores the response to any cookie, so it would share a private file too; edge stores only what a guest gets."

const (
	imageFolders = 36
	videoRanges  = 8

	analyticsCookies = "_ga=GA1.1.7; _gid=GA1.1.8; _fbp=fb.1.9; OptanonConsent=groups"
	languageCookies  = analyticsCookies + "; lang=de"
	sessionCookies   = analyticsCookies + "; PHPSESSID=5f3a"
)

// A cookieMix is a row of the topic. Each request has one of its Cookie headers, chosen at random.
type cookieMix struct {
	name    string
	cookies []string
}

var cookieMixes = []cookieMix{
	{"no cookies", []string{""}},
	{"the mix", slices.Concat(
		slices.Repeat([]string{""}, 5), slices.Repeat([]string{analyticsCookies}, 9),
		slices.Repeat([]string{languageCookies}, 4), slices.Repeat([]string{sessionCookies}, 2))},
	{"all have a session", []string{sessionCookies}},
}

// A staticFile is one of the origin's files.
type staticFile struct {
	path, contentType string
	bytes             int64
}

// staticRequest asks for a file, or for one range of a video.
type staticRequest struct {
	staticFile
	rangeStart int64
	cookies    string
}

func (f staticFile) isVideo() bool { return f.contentType == "video/mp4" }

// staticFiles returns files in the order of their popularity. Their median size is 10 kB.
func staticFiles(count int) []staticFile {
	kinds := []struct{ extension, contentType string }{
		{"css", "text/css"}, {"js", "text/javascript"}, {"woff2", "font/woff2"},
		{"png", "image/png"}, {"jpg", "image/jpeg"}, {"jpg", "image/jpeg"}, {"webp", "image/webp"},
	}
	random := rand.New(rand.NewPCG(1, 1))
	files := make([]staticFile, count)
	for i := range files {
		kind, folder := kinds[random.IntN(len(kinds))], "assets"
		if strings.HasPrefix(kind.contentType, "image/") {
			folder = fmt.Sprint("uploads/", i%imageFolders)
		}
		bytes := int64(math.Exp(9.2 + random.NormFloat64()))
		files[i] = staticFile{fmt.Sprintf("/%s/%d.%s", folder, i, kind.extension), kind.contentType, bytes}
		if i%250 == 125 {
			files[i] = staticFile{fmt.Sprintf("/video/%d.mp4", i), "video/mp4", videoRanges * videoRangeBytes}
		}
	}
	return files
}

// requests returns the same files in the same order for every mix. Videos are mostly read near their start.
func (m cookieMix) requests(files []staticFile, count int) []staticRequest {
	cumulative, total := make([]float64, len(files)), 0.0
	for i := range files {
		total += math.Pow(float64(i+1), -0.9)
		cumulative[i] = total
	}
	random, visitors := rand.New(rand.NewPCG(2, 1)), rand.New(rand.NewPCG(3, 1))
	requests := make([]staticRequest, count)
	for i := range requests {
		rank, _ := slices.BinarySearch(cumulative, random.Float64()*total)
		part := min(int64(2*random.ExpFloat64()), videoRanges-1)
		requests[i] = staticRequest{files[rank], part * videoRangeBytes, m.cookies[visitors.IntN(len(m.cookies))]}
	}
	return requests
}

// send checks the status and the length of the response.
func (r staticRequest) send(ctx context.Context, address string, buf []byte) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+r.path, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Accept", "*/*")
	req.Header.Set("Accept-Encoding", "identity")
	if r.cookies != "" {
		req.Header.Set("Cookie", r.cookies)
	}
	wantStatus, wantBytes := http.StatusOK, r.bytes
	if r.isVideo() {
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", r.rangeStart, r.rangeStart+videoRangeBytes-1))
		wantStatus, wantBytes = http.StatusPartialContent, videoRangeBytes
	}
	status, bytes, err := exchangeAndCount(req, buf)
	if err == nil && (status != wantStatus || bytes != wantBytes) {
		return fmt.Errorf("%s: got status %d with %d bytes, want %d with %d", r.path, status, bytes, wantStatus, wantBytes)
	}
	return err
}

// A staticOrigin serves files of zeros, and counts the requests for them.
type staticOrigin struct {
	files    map[string]staticFile
	requests atomic.Int64
}

func newStaticOrigin(files []staticFile) *staticOrigin {
	o := &staticOrigin{files: map[string]staticFile{}}
	for _, f := range files {
		o.files[f.path] = f
	}
	return o
}

type zeroFile struct{}

func (zeroFile) ReadAt(p []byte, _ int64) (int, error) {
	clear(p)
	return len(p), nil
}

func (o *staticOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f, ok := o.files[r.URL.Path]
	if !ok { // the probe of a starting server
		return
	}
	o.requests.Add(1)
	w.Header().Set("Cache-Control", "max-age=2592000")
	w.Header().Set("Content-Type", f.contentType)
	w.Header().Set("Etag", fmt.Sprintf(`"%x"`, f.bytes))
	modified := time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)
	http.ServeContent(w, r, "", modified, io.NewSectionReader(zeroFile{}, 0, f.bytes))
}

// settledRequests returns the count once it has stopped rising, so that it includes fetches in the background.
func (o *staticOrigin) settledRequests() int64 {
	for {
		count := o.requests.Load()
		<-time.After(500 * time.Millisecond)
		if o.requests.Load() == count {
			return count
		}
	}
}

func measureCookies(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error) {
	fileCount, requestCount := 5000, 30_000
	if s.short {
		fileCount, requestCount = 500, 3000
	}
	r := s.newResult(t)
	r.Text = fmt.Sprintf(cookiesText, requestCount, fileCount, imageFolders)
	r.Command = "go run ./bench -topics cookies"
	r.Columns = []string{"", "edge", "nginx", "ratio to nginx"}
	files := staticFiles(fileCount)
	for _, mix := range cookieMixes {
		requests := mix.requests(files, requestCount)
		edge, err := s.countOriginRequests(ctx, (*suite).startEmptyEdge, files, requests)
		if err != nil {
			return nil, fmt.Errorf("%s: edge: %w", mix.name, err)
		}
		nginx, err := s.countOriginRequests(ctx, (*suite).startEmptyNginx, files, requests)
		if err != nil {
			return nil, fmt.Errorf("%s: nginx: %w", mix.name, err)
		}
		ratio := fmt.Sprintf("%.2f", float64(edge)/float64(nginx))
		r.Rows = append(r.Rows, []string{mix.name, fmt.Sprint(edge), fmt.Sprint(nginx), ratio})
	}
	return r, nil
}

// countOriginRequests starts an origin and an empty cache, and sends the requests one after the other.
func (s *suite) countOriginRequests(
	ctx context.Context, start func(*suite, context.Context) (*server, error),
	files []staticFile, requests []staticRequest,
) (int64, error) {
	origin := newStaticOrigin(files)
	listening := httptest.NewServer(origin)
	defer listening.Close()
	inner, err := s.inFrontOf(listening.URL)
	if err != nil {
		return 0, err
	}
	defer inner.close()
	cache, err := start(inner, ctx)
	if err != nil {
		return 0, err
	}
	buf := make([]byte, 256<<10)
	for _, request := range requests {
		if err := request.send(ctx, cache.plainAddr, buf); err != nil {
			return 0, err
		}
	}
	return origin.settledRequests(), nil
}

// inFrontOf returns a suite with another origin and an empty directory. The caller must close it.
func (s *suite) inFrontOf(originURL string) (*suite, error) {
	dir, err := os.MkdirTemp(s.dir, "cookies-")
	if err != nil {
		return nil, err
	}
	return &suite{settings: s.settings, dir: dir, originURL: originURL, versions: s.versions}, makeCertificate(dir)
}

func (s *suite) startEmptyEdge(ctx context.Context) (*server, error) {
	const store = "store: {memory: {bytes: 256MiB}, disk: [{path: {dir}/cache, bytes: 2GiB}]}\n"
	return s.startEdgeNode(ctx, "edge", "{url: "+s.originURL+"}", "off", store)
}

func (s *suite) startEmptyNginx(ctx context.Context) (*server, error) {
	program, err := s.findProgram("nginx", "-v")
	if err != nil {
		return nil, err
	}
	return s.startProxy(ctx, "nginx", program, map[string]string{"nginx.conf": emptyNginxConfig},
		"-e", "{dir}/error.log", "-c", "{dir}/nginx.conf")
}

const emptyNginxConfig = `daemon off;
user root;
pid {dir}/pid;
events {}
http {
	access_log off;
	sendfile on;
	keepalive_requests 100000000;
	client_body_temp_path {dir}/temp;
	proxy_temp_path {dir}/temp;
	fastcgi_temp_path {dir}/temp;
	uwsgi_temp_path {dir}/temp;
	scgi_temp_path {dir}/temp;
	proxy_cache_path {dir}/cache keys_zone=main:32m inactive=1d use_temp_path=off;
	upstream origin { server {origin}; keepalive 16; }
	server {
		listen 127.0.0.1:{port};
		proxy_http_version 1.1;
		proxy_set_header Connection "";
		proxy_set_header Range $slice_range;
		proxy_cache main;
		proxy_cache_key $uri$slice_range;
		proxy_cache_lock on;
		location / { proxy_pass http://origin; }
		location /video/ { slice 1m; proxy_pass http://origin; }
	}
}
`
