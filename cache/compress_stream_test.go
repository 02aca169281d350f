package cache

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cache/cachetest"
	"edgecdn/cache/compress"
	"edgecdn/origin/proxy"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

func acceptEncoding(coding string) message.Field {
	return message.Field{message.AcceptEncoding, coding}
}

// limitStreams sets the compression limits of a machine with two cores and enough memory for the given
// number of streams.
func (b *fixture) limitStreams(streams int64) {
	b.cache.proxy.Close()
	b.cache.proxy = proxy.New(proxy.Config{Origin: cachetest.Origin(b.origin.respond), Streams: compress.NewLimiter(2, streams*32<<20)})
}

// pipeTextFromOrigin makes the origin send a cacheable text of the given length. The test writes the
// body to the returned pipe.
func (b *fixture) pipeTextFromOrigin(length int64) *io.PipeWriter {
	from, to := io.Pipe()
	b.origin.handlers[""] = originResponse(200, from, length, "Cache-Control", "max-age=600", "Content-Type", "text/plain", "ETag", `"1"`)
	return to
}

// startGet sends a GET in the background, and returns when all goroutines are blocked.
func (b *fixture) startGet(clients *sync.WaitGroup, w *recorder, target string, fields ...message.Field) *recorder {
	w.header = http.Header{}
	r := b.request("GET", target, fields...)
	clients.Go(func() { b.serve(b.t.Context(), w, r) })
	synctest.Wait()
	return w
}

// decodePartial decompresses as much as possible of an incomplete body.
func decodePartial(w *recorder, coding int) string {
	d, err := compress.NewDecoder(bytes.NewReader(w.body.Bytes()), coding)
	if err != nil {
		return ""
	}
	defer d.Close()
	plain, _ := io.ReadAll(d)
	return string(plain)
}

// The leader and a follower get each piece soon after the origin sends it. If the origin aborts, so do their
// responses, and the compressed data stay unterminated.
func TestStreamedFill(t *testing.T) {
	text := compressibleText(9000, "x")
	for coding, name := range route.Codings {
		for _, length := range []int64{int64(len(text)), -1} {
			for _, abort := range []bool{false, true} {
				t.Run(fmt.Sprint(name, " ", length, " ", abort), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { testStreamedFill(t, text, coding, length, abort) })
				})
			}
		}
	}
}

func testStreamedFill(t *testing.T, text []byte, coding int, length int64, abort bool) {
	b, name := newFixture(t, route.Host{}, false), route.Codings[coding]
	origin := b.pipeTextFromOrigin(length)
	var clients sync.WaitGroup
	var all []*recorder
	for sent := 0; sent < 6000; sent += 3000 {
		all = append(all, b.startGet(&clients, new(recorder), "/a", acceptEncoding(name)))
		_, _ = origin.Write(text[sent : sent+3000])
		synctest.Sleep(flushDelay)
		for _, w := range all {
			if got := decodePartial(w, coding); got != string(text[:sent+3000]) {
				t.Errorf("%d of %d bytes have arrived", len(got), sent+3000)
			}
		}
	}
	if abort {
		origin.CloseWithError(errors.New("reset"))
	} else {
		_, _ = origin.Write(text[6000:])
		origin.Close()
	}
	clients.Wait()
	for _, w := range all {
		if w.sentHeader.Get("Etag") != `"1-edge-`+name+`-stream"` || w.sentHeader.Get("Content-Length") != "" || w.aborted != abort {
			t.Error(w.sentHeader, "aborted:", w.aborted)
		}
		if got := decodedBody(w); !abort && got != string(text) || abort && got != io.ErrUnexpectedEOF.Error() {
			t.Errorf("decoded %.40q", got)
		}
	}
	synctest.Wait()
	if copies := b.cache.stats.Encoded.Load(); (copies == 0) != abort || b.origin.requests != 1 {
		t.Error(copies, "copies,", b.origin.requests, "fetches")
	}
}

// A browser's first request gets the cheapest coding, unless the smallest coding saves it a noticeable wait.
func TestLargeTextIsStreamedInTheSmallestCoding(t *testing.T) {
	const large = 256<<10 + 1
	for _, tt := range []struct {
		size         int
		length       int64
		accept, want string
	}{
		{large - 1, large - 1, "gzip, br, zstd", "gzip"},
		{large, large, "gzip, br, zstd", "br"},
		{large, -1, "gzip, br, zstd", "gzip"},
		{large, large, "gzip, br;q=0.9", "gzip"},
		{large, large, "gzip", "gzip"},
	} {
		for _, cookies := range [][]message.Field{nil, {analyticsCookie}} {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t, route.Host{}, false)
				text := compressibleText(tt.size, "x")
				b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
					header := []string{"Cache-Control", "max-age=600", "Content-Type", "text/javascript"}
					return originResponse(200, bytes.NewReader(text), tt.length, header...)(r)
				}
				w := b.do(t.Context(), b.request("GET", "/a.js", append(cookies, acceptEncoding(tt.accept))...))
				if got := w.sentHeader.Get("Content-Encoding"); got != tt.want || decodedBody(w) != string(text) {
					t.Errorf("%+v with the cookies %v: got %q, or a wrong body", tt, cookies, got)
				}
			})
		}
	}
}

// The origin pauses within a personal page. It may do so just after a read that fills the buffer.
func TestPassedPageIsFlushedWhenTheOriginPauses(t *testing.T) {
	for coding, name := range route.Codings {
		for _, size := range []int{3000, 64 << 10, 128 << 10} {
			synctest.Test(t, func(t *testing.T) {
				b, text := newFixture(t, route.Host{}, false), compressibleText(size, "x")
				rules := map[string][]byte{"r": []byte("cache: {compress: {passing: true}}")}
				if err := b.runStoryStep("rules", "r", nil, rules); err != nil {
					t.Fatal(err)
				}
				from, origin := io.Pipe()
				b.origin.handlers[""] = originResponse(200, from, -1, "Cache-Control", "private", "Content-Type", "text/html")
				var clients sync.WaitGroup
				w := b.startGet(&clients, new(recorder), "/a", acceptEncoding(name))
				_, _ = origin.Write(text)
				synctest.Wait()
				if got := decodePartial(w, coding); got != string(text) {
					t.Errorf("%s: %d bytes have arrived, want all %d", name, len(got), len(text))
				}
				origin.Close()
				clients.Wait()
			})
		}
	}
}

func TestBurstForOneNewFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, text := newFixture(t, route.Host{}, false), compressibleText(1<<20, "x")
		b.limitStreams(128)
		origin := b.pipeTextFromOrigin(int64(len(text)))
		var clients sync.WaitGroup
		var all []*recorder
		// Uncompressed bodies are compared as they arrive, to save the test 500 MB.
		for range 500 {
			w, at := new(recorder), 0
			w.beforeWrite = func() {
				if w.sentHeader.Get("Content-Encoding") == "" && bytes.HasPrefix(text[at:], w.body.Bytes()) {
					at += w.body.Len()
					w.body.Reset()
				}
			}
			defer func() {
				if got := decodedBody(w); w.aborted || got != string(text[at:]) {
					t.Errorf("wrong body after byte %d: %.40q", at, got)
				}
			}()
			all = append(all, b.startGet(&clients, w, "/a", acceptEncoding("zstd")))
		}
		_, _ = origin.Write(text)
		origin.Close()
		clients.Wait()
		stats := b.cache.proxy.Stats()
		if b.origin.requests != 1 || stats.Streams.Load() != 16 || stats.StreamsRefused.Load() != 484 || all[0].sentHeader.Get("Content-Encoding") != "zstd" {
			t.Error(b.origin.requests, "fetches,", stats.Streams.Load(), "compressed,", stats.StreamsRefused.Load(), "refused")
		}
	})
}

// A page's files are all compressed, although a small machine has only a few encoders.
func TestColdPageIsCompressed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, text := newFixture(t, route.Host{}, false), compressibleText(40_000, "x")
		b.limitStreams(8) // 256 MiB
		defer b.blockCompression()()
		b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
			resp, err := textOrigin(text)(r)
			pause := readerFunc(func([]byte) (int, error) { time.Sleep(time.Second); return 0, io.EOF })
			resp.Body = io.NopCloser(io.MultiReader(bytes.NewReader(text[:14_000]), pause, bytes.NewReader(text[14_000:])))
			return resp, err
		}
		var clients sync.WaitGroup
		var all []*recorder
		for i := range 100 {
			all = append(all, b.startGet(&clients, new(recorder), fmt.Sprint("/", i), acceptEncoding("gzip")))
		}
		clients.Wait()
		for i, w := range all {
			if w.sentHeader.Get("Content-Encoding") != "gzip" || decodedBody(w) != string(text) {
				t.Fatal("file", i, w.sentHeader)
			}
		}
	})
}

// Stalled readers occupy no core. They hold encoders up to the limit, and only while there is more to
// compress.
func TestStalledReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 20 // more streams than may queue for the single core
		b := newFixture(t, route.Host{}, false)
		b.limitStreams(limit)
		release := b.blockCompression()
		small, large := compressibleText(2000, "x"), compressibleText(300_000, "x")
		b.origin.handlers[""], b.origin.handlers["/small"] = func(r *http.Request) (*http.Response, error) { return textOrigin(large)(r) }, textOrigin(small)
		var clients sync.WaitGroup
		stalled := make(chan struct{})
		stall := func(target string) *recorder {
			return b.startGet(&clients, &recorder{beforeWrite: func() { <-stalled }}, target, acceptEncoding("zstd"))
		}
		b.get("/small", "")
		var all []*recorder
		for i := range limit {
			stall("/small")
			if w := b.get("/small", "zstd"); w.sentHeader.Get("Content-Encoding") != "zstd" {
				t.Fatal("uncompressed behind", i, "stalled readers")
			}
			all = append(all, stall(fmt.Sprint("/", i)))
		}
		if w := b.get("/buffered", "zstd"); w.sentHeader.Get("Content-Encoding") != "zstd" || decodedBody(w) != string(large) {
			t.Error("without room for an encoder:", w.sentHeader)
		}
		for b.cache.proxy.OpenCompressionStream(b.request("GET", "/").Route.Origin, 0, "", int64(len(small))) != nil { // exhausts the buffer budget; the last call adds 1 to StreamsRefused
		}
		hit, inline := b.cache.Lookup(b.request("GET", "/small", acceptEncoding("zstd")))
		if inline {
			hit.Release()
		}
		if w := b.get("/new", "zstd"); !inline || w.body.String() != string(large) || b.cache.proxy.Stats().StreamsRefused.Load() != 3 {
			t.Error("at the limit:", w.sentHeader, "inline:", inline)
		}
		close(stalled)
		clients.Wait()
		for _, w := range all {
			if w.sentHeader.Get("Content-Encoding") != "zstd" || decodedBody(w) != string(large) {
				t.Error("wrong body:", w.sentHeader)
			}
		}
		if w := b.get("/new", "zstd"); w.sentHeader.Get("Content-Encoding") != "zstd" {
			t.Error("the encoders were not released")
		}
		release()
	})
}

// Each request is sent as a miss and as a hit without a compressed copy.
func TestRequestsWithoutCompressedCopy(t *testing.T) {
	const streamed, date = `"1-edge-br-stream"`, "Fri, 01 Jan 1999 00:00:00 GMT"
	text := compressibleText(2000, "x")
	withAndWithoutDisk(t, func(t *testing.T, disk bool) {
		b := newFixture(t, route.Host{}, disk)
		defer b.blockCompression()()
		b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) { return textOrigin(text, "Last-Modified", date)(r) }
		for i, tt := range []struct {
			method string
			fields []message.Field
			status int
			etag   string
			body   []byte
		}{
			{"GET", nil, 200, streamed, text},
			{"HEAD", nil, 200, streamed, nil},
			{"GET", []message.Field{{"if-none-match", streamed}}, 304, streamed, nil},
			{"GET", []message.Field{{"if-none-match", `"1-edge-br"`}}, 304, `"1-edge-br"`, nil},
			{"GET", []message.Field{{"if-none-match", `"2-edge-br-stream"`}}, 200, streamed, text},
			{"GET", []message.Field{{"if-match", streamed}}, 200, `"1"`, text},
			{"GET", []message.Field{{"cache-control", "no-transform"}}, 200, `"1"`, text},
			{"GET", []message.Field{{"range", "bytes=0-"}}, 206, `"1"`, text},
			{"GET", []message.Field{{"range", "bytes=100-"}, {"if-range", `"1"`}}, 206, `"1"`, text[100:]},
			{"GET", []message.Field{{"range", "bytes=100-"}, {"if-range", streamed}}, 200, `"1"`, text},
			{"GET", []message.Field{{"range", "bytes=100-"}, {"if-range", date}}, 200, `"1"`, text},
		} {
			for _, round := range []string{"miss", "hit"} {
				w := b.do(t.Context(), b.request(tt.method, fmt.Sprint("/", i), append(tt.fields, acceptEncoding("br"))...))
				synctest.Wait()
				compressed := w.sentHeader.Get("Content-Encoding") == "br"
				if w.status != tt.status || w.sentHeader.Get("Etag") != tt.etag || compressed != (tt.status == 200 && tt.etag == streamed) ||
					tt.body == nil && w.body.Len() > 0 || tt.body != nil && decodedBody(w) != string(tt.body) || w.sentHeader.Get("Vary") != "Accept-Encoding" {
					t.Error(round, tt.method, tt.fields, "->", w.status, w.sentHeader)
				}
			}
		}
		b.do(t.Context(), b.request("PUT", "/0", message.Field{"if-match", streamed}))
		if got := b.origin.lastRequest.Header.Get("If-Match"); got != `"1"` {
			t.Error("the origin got If-Match", got)
		}
	})
}

// BREACH: a response that may be personal is not compressed for the request that caused it.
func TestPersonalResponsesAreNotStreamed(t *testing.T) {
	for _, tt := range []struct {
		rules  string
		fields []string
		want   bool
	}{
		{"{}", nil, false},
		{"{}", []string{"Cache-Control", "public"}, true}, // the cookie makes no difference
		{"{}", []string{"Cache-Control", "public", "Vary", "Accept-Language"}, true},
		{"{}", []string{"Vary", "Cookie"}, false},
		{"{}", []string{"Vary", "Authorization", "Cache-Control", "public"}, false},
		{"{}", []string{"Cache-Control", "private"}, false},
		{"{}", []string{"Set-Cookie", "a=b"}, false},
		{"{}", []string{"Cache-Control", "public, no-transform"}, false},
		{"cache: {key: {cookies: [session]}}", []string{"Cache-Control", "public"}, false},
		{"cache: {key: {cookies: [other]}}", []string{"Cache-Control", "public"}, true},
		{"cache: {compress: {passing: true}}", []string{"Vary", "Cookie"}, true},
	} {
		for _, size := range []int{2000, 1<<20 + 1} { // the larger body does not fit in the store
			synctest.Test(t, func(t *testing.T) {
				b, text := newFixture(t, route.Host{}, false), make([]byte, size)
				if err := b.runStoryStep("rules", "r", nil, map[string][]byte{"r": []byte(tt.rules)}); err != nil {
					t.Fatal(err)
				}
				defer b.blockCompression()()
				b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) { return textOrigin(text, tt.fields...)(r) }
				credential := message.Field{"cookie", "session=secret"}
				if slices.Contains(tt.fields, "Authorization") {
					credential = message.Field{"authorization", "Basic c2VjcmV0"}
				}
				for i := range 2 {
					w := b.do(t.Context(), b.request("GET", "/a", acceptEncoding("gzip"), credential))
					if synctest.Wait(); (w.sentHeader.Get("Etag") == `"1-edge-gzip-stream"`) != tt.want || (w.sentHeader.Get("Content-Encoding") != "") != tt.want || decodedBody(w) != string(text) {
						t.Error(tt, size, "bytes, request", i, w.sentHeader)
					}
				}
			})
		}
	}
}

// Many frameworks send Vary: Cookie with every page. Without a cookie, the page holds no secret.
func TestAnonymousVariantIsStreamed(t *testing.T) {
	for _, vary := range []string{"Cookie", "Authorization", "Cookie, Accept-Language"} {
		withFixture(t, func(t *testing.T, b *fixture) {
			b.origin.handlers[""] = textOrigin(compressibleText(2000, "x"), "Vary", vary)
			if w := b.get("/a", "gzip"); w.sentHeader.Get("Etag") != `"1-edge-gzip-stream"` {
				t.Error(vary, w.sentHeader)
			}
		})
	}
}

func TestFirstHitFromDiskIsCompressed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, text := newFixture(t, route.Host{}, true), compressibleText(2<<20, "x")
		b.origin.handlers[""] = textOrigin(text)
		b.get("/a", "")
		w := b.get("/a", "zstd")
		if w.sentHeader.Get("Etag") != `"1-edge-zstd-stream"` || !strings.Contains(w.sentHeader.Get("Cache-Status"), "hit") || decodedBody(w) != string(text) {
			t.Error(w.sentHeader)
		}
	})
}

// A cold cache sends at most 10% more bytes than a warm one.
func TestColdCacheSendsFewBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
			return textOrigin(compressibleText(10_000, r.RequestURI))(r)
		}
		visit := func() (sent int) {
			pages := rand.NewZipf(rand.New(rand.NewPCG(1, 1)), 1.01, 1, 164)
			for range 1000 {
				sent += b.get(fmt.Sprint("/", pages.Uint64()), "br").body.Len()
			}
			return sent
		}
		if cold, warm := visit(), visit(); cold > warm+warm/10 {
			t.Error(cold, "bytes cold,", warm, "warm")
		}
	})
}
