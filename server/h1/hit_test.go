package h1

// hit_test.go tests hits from a real cache and store.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"edgecdn/cache"
	"edgecdn/cache/cachetest"
	"edgecdn/cache/store"
	"edgecdn/internal/testlevel"
	"edgecdn/internal/ticket"
	"edgecdn/origin/proxy"
	"edgecdn/request/message"
	"edgecdn/server/wiretest"
)

// origin is a fake origin that needs no network.
type origin = cachetest.Origin

func target(r *http.Request) string { return r.RequestURI }

// newResponse builds an origin response. fields alternates header names and values.
func newResponse(status int, body []byte, fields ...string) *http.Response {
	h := http.Header{}
	for i := 0; i < len(fields); i += 2 {
		h.Add(fields[i], fields[i+1])
	}
	return &http.Response{
		StatusCode: status, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: h,
		Body: io.NopCloser(bytes.NewReader(body)), ContentLength: int64(len(body)),
	}
}

// cachedServer is a testServer in front of a real cache.
type cachedServer struct {
	*testServer
	cache          *cache.Cache
	store          *store.Tiered
	originRequests atomic.Int64
	inlineHits     atomic.Int64 // hits that needed no handler
}

func startCached(t testing.TB, o setup, config store.Config, fetch origin) *cachedServer {
	t.Helper()
	config.Prepare = cache.Preparer([3]message.Encoder{Encode})
	tiered, err := store.Open(config, nil)
	if err != nil {
		t.Fatal(err)
	}
	c := &cachedServer{store: tiered}
	c.cache = cache.New(cache.Config{
		Store: tiered,
		Proxy: proxy.New(proxy.Config{Origin: origin(func(r *http.Request) (*http.Response, error) {
			c.originRequests.Add(1)
			return fetch(r)
		})}),
	})
	ctx, cancel := context.WithCancel(context.Background())
	ran := make(chan error, 1)
	go func() { ran <- tiered.Run(ctx) }()
	o.handler = c.cache.ServeHTTP
	o.lookup = func(r *message.Request) (cache.Hit, bool) {
		hit, ok := c.cache.Lookup(r)
		if ok {
			c.inlineHits.Add(1)
		}
		return hit, ok
	}
	t.Cleanup(func() { // after the engine has stopped
		c.cache.Close()
		cancel()
		if err := <-ran; err != nil && !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		if err := tiered.Close(); err != nil {
			t.Error(err)
		}
	})
	c.testServer = start(t, o)
	return c
}

// warm requests path until it is served as an inline hit.
func (e *cachedServer) warm(c *client, path string) {
	e.t.Helper()
	eventually(e.t, path+" in memory", func() bool {
		before := e.inlineHits.Load()
		c.get(path)
		return e.inlineHits.Load() > before
	})
}

// patternBytes returns n bytes of consecutive hex counters, so that misplaced bytes are detected.
func patternBytes(n int) []byte {
	b := make([]byte, 0, n+16)
	for i := 0; len(b) < n; i++ {
		b = fmt.Appendf(b, "%08x", i)
	}
	return b[:n]
}

// sizedOrigin responds to /N with a cacheable body of N bytes.
func sizedOrigin(r *http.Request) (*http.Response, error) {
	n, err := strconv.Atoi(strings.Trim(strings.SplitN(target(r), "?", 2)[0], "/"))
	if err != nil {
		return newResponse(404, nil), nil
	}
	return newResponse(200, patternBytes(n), "Cache-Control", "max-age=600", "Content-Type", "application/octet-stream", "Etag", `"v`+strconv.Itoa(n)+`"`), nil
}

func TestHits(t *testing.T) {
	runPlainAndTLS(t, func(t *testing.T, secure bool) {
		e := startCached(t, setup{useTLS: secure, altSvc: `h3=":443"`}, store.Config{}, sizedOrigin)
		c := e.dial()
		for _, n := range []int{0, 1, 1000, 16_000, 100_000, 1 << 20} {
			path := "/" + strconv.Itoa(n)
			body := string(patternBytes(n))
			e.warm(c, path)
			for _, test := range []struct {
				method, field string
				status        int
				body          string
				length        int64
			}{
				{"GET", "", 200, body, int64(n)},
				{"HEAD", "", 200, "", int64(n)},
				{"GET", `If-None-Match: "v` + strconv.Itoa(n) + `"`, 304, "", 0},
				{"GET", "Range: bytes=0-0", 206, body[:min(n, 1)], 1},
				{"GET", "Range: bytes=99999999-", 416, "", 0},
			} {
				if n == 0 && test.status == 206 {
					continue
				}
				inline := e.inlineHits.Load()
				line := test.field
				if line != "" {
					line += "\r\n"
				}
				c.send(test.method + " " + path + " HTTP/1.1\r\nHost: A.test\r\n" + line + "\r\n")
				a := c.read(test.method)
				if a.StatusCode != test.status || a.body != test.body || a.err != nil {
					t.Errorf("%s %s %s: %s, %d bytes, %v", test.method, path, test.field, a.Status, len(a.body), a.err)
				}
				if test.status != 304 && a.ContentLength != test.length {
					t.Errorf("%s %s %s: length %d", test.method, path, test.field, a.ContentLength)
				}
				if a.Header.Get("Alt-Svc") == "" || a.Header.Get("Cache-Status") == "" || a.Header.Get("Date") == "" {
					t.Errorf("%s %s %s: %v", test.method, path, test.field, a.Header)
				}
				if e.inlineHits.Load() != inline+1 {
					t.Errorf("%s %s %s was not answered inline", test.method, path, test.field)
				}
			}
		}
	})
}

func TestPipelinedHits(t *testing.T) {
	runPlainAndTLS(t, func(t *testing.T, secure bool) {
		e := startCached(t, setup{useTLS: secure}, store.Config{}, sizedOrigin)
		c := e.dial()
		sizes := []int{10, 20_000, 3000, 0, 70_000, 500}
		for _, n := range sizes {
			c.get("/" + strconv.Itoa(n))
		}
		var requests strings.Builder
		for range 20 {
			for _, n := range sizes {
				fmt.Fprintf(&requests, "GET /%d HTTP/1.1\r\nHost: a.test\r\n\r\n", n)
			}
		}
		go io.WriteString(c, requests.String())
		for range 20 {
			for _, n := range sizes {
				if a := c.read("GET"); a.err != nil || a.body != string(patternBytes(n)) {
					t.Fatalf("/%d: %d bytes, %v", n, len(a.body), a.err)
				}
			}
		}
	})
}

// TestHitAllocatesNothing requests many different paths that are all cached in memory.
func TestHitAllocatesNothing(t *testing.T) {
	if testlevel.Race {
		t.Skip("the race detector allocates")
	}
	for _, secure := range []bool{false, true} {
		const paths = 400
		e := startCached(t, setup{useTLS: secure, restDelay: wiretest.NoRest}, store.Config{}, sizedOrigin)
		c := e.dial()
		e.gate.SetAffinityCookies(map[string]bool{ticket.Cookie: true})
		cookies := []string{"", "", "Cookie: " + ticket.Cookie + "=" + ticket.NewSigner(nil).Issue(secure).Value + "\r\n"}
		var requests [paths][]byte
		for i := range requests {
			requests[i] = fmt.Appendf(nil, "GET /%d?%d HTTP/1.1\r\nHost: a.test\r\nUser-Agent: Mozilla/5.0\r\nAccept-Encoding: gzip, br\r\nAccept: */*\r\n%s\r\n", []int{1000, 40_000}[i%2], i, cookies[i%3])
			_, path, _ := bytes.Cut(requests[i], []byte(" "))
			path, _, _ = bytes.Cut(path, []byte(" "))
			e.warm(c, string(path))
		}
		nc, inline := c.Conn, e.inlineHits.Load()
		buffer := make([]byte, 64<<10)
		round := func() {
			for i, request := range requests {
				if _, err := nc.Write(request); err != nil {
					t.Fatal(err)
				}
				readResponse(t, nc, buffer, []int{1000, 40_000}[i%2])
			}
		}
		round()
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		round()
		round()
		runtime.ReadMemStats(&after)
		if n := e.inlineHits.Load() - inline; n != 3*paths {
			t.Fatalf("%d of %d requests were answered inline", n, 3*paths)
		}
		// Timers of the runtime and the store allocate occasionally. crypto/tls allocates for each
		// record that it reads, in both server and client.
		limit := uint64(paths / 5)
		if secure {
			limit += 2*2*paths + paths
		}
		if n := after.Mallocs - before.Mallocs; n > limit {
			t.Errorf("TLS %v: %d allocations in %d hits", secure, n, 2*paths)
		}
	}
}

// readResponse reads a response with a body of n bytes, without allocating.
func readResponse(t testing.TB, c net.Conn, buffer []byte, n int) {
	got := 0
	for {
		m, err := c.Read(buffer[got:])
		if err != nil {
			t.Fatal(err)
		}
		got += m
		if end := bytes.Index(buffer[:got], []byte("\r\n\r\n")); end > 0 && got >= end+4+n {
			return
		}
	}
}
