package cache

import (
	"bytes"
	"io"
	"net/http"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"edgecdn/request/route"
)

// The origin pauses in a synctest bubble, so that all clients wait for one fill.
func TestSmallFillIsCompressedOnce(t *testing.T) {
	text := compressibleText(9000, "x")
	for _, length := range []int64{int64(len(text)), -1} {
		for _, end := range []error{io.EOF, io.ErrUnexpectedEOF} {
			withFixture(t, func(t *testing.T, b *fixture) {
				b.setOrigin(func(r *http.Request) (*http.Response, error) {
					time.Sleep(time.Second)
					body := pausedBody(io.MultiReader(bytes.NewReader(text), iotest.ErrReader(end)), time.Millisecond)
					return originResponse(200, body, length, "Cache-Control", "max-age=60", "Content-Type", "text/plain")(r)
				})
				var clients sync.WaitGroup
				codings := map[*recorder]string{}
				for i := range 9 {
					coding := route.Codings[i%len(route.Codings)]
					codings[b.startGet(&clients, new(recorder), "/a", acceptEncoding(coding))] = coding
				}
				clients.Wait()
				for w, coding := range codings {
					if w.aborted != (end != io.EOF) || (!w.aborted && (w.sentHeader.Get("Content-Encoding") != coding || decodedBody(w) != string(text))) {
						t.Errorf("after %v: got %v, aborted %v; want the text in %s, or an abort if it is truncated", end, w.sentHeader, w.aborted, coding)
					}
				}
				if got := int(b.cache.proxy.Stats().Streams.Load()); end == io.EOF && got != len(route.Codings) {
					t.Errorf("compressed %d times, want once for each coding", got)
				}
			})
		}
	}
}
