package cache

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/klauspost/compress/zstd"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

// A follower that does not accept the coding gets the body decompressed as it arrives.
func TestDecompressWhileFilling(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		text := compressibleText(200_000, "x")
		coded := compressWith("gzip", text)
		body, in := io.Pipe()
		b.origin.handlers[""] = originResponse(200, body, int64(len(coded)), "Cache-Control", "max-age=60", "Content-Encoding", "gzip")
		var first, second *recorder
		var wg sync.WaitGroup
		wg.Go(func() {
			first = b.do(context.Background(), b.request("GET", "/a", message.Field{message.AcceptEncoding, "gzip"}))
		})
		wg.Go(func() {
			second = b.do(context.Background(), b.request("GET", "/a", message.Field{message.AcceptEncoding, "br"}))
		})
		_, _ = in.Write(coded[:len(coded)/2])
		synctest.Wait()
		_, _ = in.Write(coded[len(coded)/2:])
		_ = in.Close()
		wg.Wait()
		if first.sentHeader.Get("Content-Encoding") != "gzip" || !bytes.Equal(first.body.Bytes(), coded) {
			t.Error("who takes it:", first.sentHeader)
		}
		if second.sentHeader.Get("Content-Encoding") != "" || !bytes.Equal(second.body.Bytes(), text) || b.origin.requests != 1 {
			t.Error("who does not:", second.sentHeader, second.body.Len(), b.origin.requests, "requests")
		}
		if n := b.cache.stats.Decodings.Load(); n != 0 {
			t.Error(n, "decodings left")
		}
	})
}

func TestDecompressTruncatedBody(t *testing.T) {
	for _, coding := range route.Codings {
		withFixture(t, func(t *testing.T, b *fixture) {
			coded := compressWith(coding, randomBytes(300_000, 3)) // several blocks
			b.origin.handlers[""] = originResponse(200, bytes.NewReader(coded[:len(coded)-20_000]), -1, "Cache-Control", "max-age=60", "Content-Encoding", coding)
			for range 2 {
				w := b.do(context.Background(), b.request("GET", "/a"))
				if w.status != 200 || !w.aborted || w.body.Len() == 0 {
					t.Error(coding, w.status, w.aborted, w.body.Len())
				}
			}
			if n := b.cache.stats.DecodingsFailed.Load(); n != 2 {
				t.Error(coding, n, "failures")
			}
		})
	}
}

// A decompression bomb is aborted, using little memory.
func TestDecodeIsBounded(t *testing.T) {
	for _, coding := range route.Codings {
		withFixture(t, func(t *testing.T, b *fixture) {
			coded := compressWith(coding, make([]byte, 6<<20))
			b.origin.handlers[""] = originResponse(200, bytes.NewReader(coded), int64(len(coded)), "Cache-Control", "max-age=60", "Content-Encoding", coding)
			var sent int
			w := &recorder{header: http.Header{}}
			w.beforeWrite = func() { sent += w.body.Len(); w.body.Reset() }
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			b.serve(context.Background(), w, b.request("GET", "/a"))
			runtime.ReadMemStats(&after)
			if !w.aborted || sent > 1<<20+256*len(coded) {
				t.Error(coding, len(coded), "bytes became", sent, "aborted", w.aborted)
			}
			if grown := after.TotalAlloc - before.TotalAlloc; grown > 64<<20 {
				t.Error(coding, "took", grown, "bytes")
			}
		})
	}
}

// A zstd window larger than clients must support is rejected.
func TestDecodeLargeWindow(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		var coded bytes.Buffer
		encoder, err := zstd.NewWriter(&coded, zstd.WithWindowSize(64<<20), zstd.WithEncoderConcurrency(1))
		if err != nil {
			t.Fatal(err)
		}
		_, _ = encoder.Write(randomBytes(100_000, 4))
		if err := encoder.Flush(); err != nil { // keeps the content size out of the frame header
			t.Fatal(err)
		}
		_ = encoder.Close()
		b.origin.handlers[""] = originResponse(200, bytes.NewReader(coded.Bytes()), int64(coded.Len()), "Cache-Control", "max-age=60", "Content-Encoding", "zstd")
		w := b.do(context.Background(), b.request("GET", "/a"))
		if w.status != http.StatusBadGateway || b.cache.stats.DecodingsFailed.Load() != 1 {
			t.Error(w.status, w.sentHeader)
		}
	})
}

// At the limit, requests are passed through.
func TestConcurrentDecompressionsAreBounded(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		text := compressibleText(5000, "x")
		b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
			coding := r.Header.Get("Accept-Encoding")
			body := text
			fields := []string{"Cache-Control", "max-age=60"}
			if coding == "gzip" {
				body = compressWith(coding, text)
				fields = append(fields, "Content-Encoding", coding)
			}
			return originResponse(200, bytes.NewReader(body), int64(len(body)), fields...)(r)
		}
		b.do(context.Background(), b.request("GET", "/a", message.Field{message.AcceptEncoding, "gzip"}))
		gate := make(chan struct{})
		var wg sync.WaitGroup
		for i := range concurrentDecompressionsMax + 5 {
			wg.Go(func() {
				w := &recorder{header: http.Header{}, beforeWrite: func() { <-gate }}
				b.serve(context.Background(), w, b.request("GET", "/a"))
				if w.body.String() != string(text) || w.sentHeader.Get("Content-Encoding") != "" {
					t.Error("client", i, "got", w.body.Len(), "bytes", w.sentHeader)
				}
			})
		}
		synctest.Wait()
		refused, now := b.cache.stats.DecodingsRefused.Load(), b.cache.stats.Decodings.Load()
		close(gate)
		wg.Wait()
		if refused != 5 || now != concurrentDecompressionsMax || b.origin.requests != 6 {
			t.Error(refused, "refused,", now, "at work,", b.origin.requests, "requests")
		}
	})
}
