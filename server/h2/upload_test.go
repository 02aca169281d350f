package h2

import (
	"io"
	"net/http"
	"testing"

	"golang.org/x/net/http2"
)

// The handler reads enough of each body for two window updates. Only a long body of known length gets a
// larger window, and only once.
func TestUploadWindow(t *testing.T) {
	read := make(chan struct{})
	e := start(t, setup{handler: func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.CopyN(io.Discard, r.Body, 2*windowUpdateMin)
		read <- struct{}{}
		<-r.Context().Done()
	}})
	for _, test := range []struct {
		header []string
		window int
	}{{[]string{"content-length", "20000000"}, uploadWindow}, {[]string{"content-length", "900000"}, streamWindow}, {nil, streamWindow}} {
		w := e.dial(t)
		w.post(1, "/", test.header...)
		for range 2 * windowUpdateMin / frameBytesMax {
			rawFrame(http2.FrameData, 0, 1, make([]byte, frameBytesMax)...)(w)
		}
		<-read
		rawFrame(http2.FramePing, 0, 0, make([]byte, 8)...)(w)
		left := streamWindow - 2*windowUpdateMin
		readUntil(w, func(f http2.Frame) bool {
			if update, ok := f.(*http2.WindowUpdateFrame); ok && update.StreamID == 1 {
				left += int(update.Increment)
			}
			return f.Header().Type == http2.FramePing
		})
		if left > test.window || left <= test.window-windowUpdateMin {
			t.Errorf("%v: the client may send %d bytes, want about %d", test.header, left, test.window)
		}
	}
}
