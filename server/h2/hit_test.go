package h2

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"edgecdn/internal/testlevel"
	"edgecdn/server/logsend"
	"edgecdn/server/wiretest"
	"golang.org/x/net/http2/hpack"
)

// batchClient sends many requests at once and reads the responses, without allocating.
type batchClient struct {
	nc           net.Conn
	r            *bufio.Reader
	nextStreamID uint32
	headerBlocks [][]byte // header blocks that do not use the dynamic table
	out          []byte
	buffer       []byte
}

// newBatchClient encodes a request for each path and sends the connection preface.
func newBatchClient(tb testing.TB, nc net.Conn, paths []string) *batchClient {
	tb.Helper()
	b := &batchClient{nc: nc, r: bufio.NewReaderSize(nc, 64<<10), nextStreamID: 1, buffer: make([]byte, 64<<10)}
	for _, path := range paths {
		block := []byte{0x82, 0x87} // GET, https
		if _, secure := nc.(*tls.Conn); !secure {
			block[1] = 0x86
		}
		for _, f := range [][2]string{{":authority", "a.test"}, {":path", path}, {"user-agent", "batch/1.0"}, {"accept", "*/*"}, {"accept-encoding", "gzip"}} {
			block = appendString(append(block, 0), f[0])
			block = hpack.AppendHuffmanString(appendInteger(block, 0x80, 7, int(hpack.HuffmanEncodeLength(f[1]))), f[1])
		}
		b.headerBlocks = append(b.headerBlocks, block)
	}
	hello := append([]byte(preface), appendHeader(nil, 6, kindSettings, 0, 0)...)
	hello = appendSetting(hello, settingInitialWindow, 1<<30)
	if _, err := nc.Write(appendWindowUpdate(hello, 0, 1<<30)); err != nil {
		tb.Fatal(err)
	}
	return b
}

// fetch requests n paths, starting at index from, and reads the responses. It returns the total size of
// their bodies.
func (b *batchClient) fetch(from, n int) (body int, err error) {
	b.out = b.out[:0]
	for i := range n {
		block := b.headerBlocks[(from+i)%len(b.headerBlocks)]
		b.out = append(appendHeader(b.out, len(block), kindHeaders, flagEndStream|flagEndHeaders, b.nextStreamID), block...)
		b.nextStreamID += 2
	}
	if _, err := b.nc.Write(b.out); err != nil {
		return 0, err
	}
	for done := 0; done < n; {
		if _, err := io.ReadFull(b.r, b.buffer[:headerSize]); err != nil {
			return 0, err
		}
		h := parseHeader(b.buffer)
		if _, err := io.ReadFull(b.r, b.buffer[:h.length]); err != nil {
			return 0, err
		}
		switch h.kind {
		case kindData:
			body += h.length
			if h.has(flagEndStream) {
				done++
			}
		case kindRST, kindGoAway:
			return 0, fmt.Errorf("frame %d: %x", h.kind, b.buffer[:h.length])
		}
	}
	if body > 0 {
		_, err = b.nc.Write(appendWindowUpdate(b.out[:0], 0, uint32(body)))
	}
	return body, err
}

// warmCache requests each path until it is a cache hit.
func warmCache(tb testing.TB, c *client, paths ...string) {
	tb.Helper()
	for _, path := range paths {
		eventually(tb, path+" in memory", func() bool {
			r := c.request(tb, "GET", path, nil)
			r.Host = "a.test"
			resp, _ := c.do(tb, r)
			return strings.Contains(resp.Header.Get("Cache-Status"), "; hit")
		})
	}
}

func numberedPaths(n, size int) (paths []string) {
	for i := range n {
		paths = append(paths, fmt.Sprintf("/%d/of-%d", i, size))
	}
	return paths
}

// Hits without TLS must not allocate, whether requested singly or in batches. That includes 100 kB
// bodies, given large enough windows, and hits whose log is sent.
func TestHitAllocatesNothing(t *testing.T) {
	if testlevel.Race {
		t.Skip("the race detector allocates")
	}
	for _, test := range []struct {
		paths, size, batch int
		sendsLog           bool
	}{{200, 1000, 20, false}, {200, 1000, 1, false}, {50, 100_000, 5, false}, {200, 1000, 1, true}} {
		o := cachedSetup(t, sizedOrigin)
		o.restDelay = wiretest.NoRest
		spool := t.TempDir()
		if test.sendsLog {
			o.logSpool = logsend.New(logsend.Config{Dir: spool}, nil).Writer()
		}
		e := start(t, o)
		paths := numberedPaths(test.paths, test.size)
		warmCache(t, e.h2cClient(), paths...)
		nc, err := net.Dial("tcp", e.httpAddr)
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		b := newBatchClient(t, nc, paths)
		at := 0
		fetch := func() {
			body, err := b.fetch(at, test.batch)
			if err != nil || body != test.batch*test.size {
				t.Fatal(body, err)
			}
			at += test.batch
		}
		for range 2 * test.paths / test.batch { // let the buffers grow first
			fetch()
		}
		if n := testing.AllocsPerRun(2*test.paths/test.batch, fetch); n != 0 {
			t.Errorf("%+v: %v allocations, want none", test, n)
		}
		if test.sendsLog {
			eventually(t, "the spool has a file", func() bool {
				files, _ := os.ReadDir(spool)
				return len(files) > 0
			})
		}
	}
}

// tlsBatchClient returns a batchClient that is connected over TLS.
func tlsBatchClient(b *testing.B, address string, config *tls.Config, paths []string) *batchClient {
	config = config.Clone()
	config.NextProtos = []string{"h2"}
	nc, err := tls.Dial("tcp", address, config)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = nc.Close() })
	return newBatchClient(b, nc, paths)
}

// BenchmarkHit measures hits over TLS on loopback, 20 at a time, and compares them with net/http
// sending the same body. The reported time includes the client.
func BenchmarkHit(b *testing.B) {
	for _, size := range []int{1000, 10_000, 100_000} {
		paths := numberedPaths(100, size)
		run := func(b *testing.B, address string, config *tls.Config) {
			c := tlsBatchClient(b, address, config, paths)
			b.ReportAllocs()
			b.SetBytes(int64(size))
			n := 0
			for b.Loop() {
				if n++; n%20 == 0 {
					if _, err := c.fetch(n, 20); err != nil {
						b.Fatal(err)
					}
				}
			}
		}
		b.Run(fmt.Sprintf("%d/edge", size), func(b *testing.B) {
			o := cachedSetup(b, sizedOrigin)
			o.limits.ConnectionRequests = 1e9
			e := start(b, o)
			warmCache(b, e.tlsClient(), paths...)
			run(b, e.httpsAddr, &tls.Config{RootCAs: e.roots})
		})
		b.Run(fmt.Sprintf("%d/nethttp", size), func(b *testing.B) {
			cert, roots := wiretest.Certificate(b)
			body := make([]byte, size)
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				b.Fatal(err)
			}
			s := &http.Server{TLSConfig: &tls.Config{Certificates: []tls.Certificate{cert}}, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				h := w.Header()
				h["Content-Type"], h["Etag"], h["Cache-Control"] = []string{"application/octet-stream"}, []string{`"v1"`}, []string{"max-age=3600"}
				_, _ = w.Write(body)
			})}
			done := make(chan error, 1)
			go func() { done <- s.ServeTLS(ln, "", "") }()
			b.Cleanup(func() {
				_ = s.Close()
				<-done
			})
			run(b, ln.Addr().String(), &tls.Config{RootCAs: roots})
		})
	}
}
