package h2

import (
	"io"
	"net/http"
	"testing"

	"golang.org/x/net/http2"

	"edgecdn/server/gate"
)

// The handler reads enough of each body for two window updates. Only a long body of known length gets a
// larger window, only once, and only if the node has the memory.
func TestUploadWindow(t *testing.T) {
	read := make(chan struct{})
	handler := func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.CopyN(io.Discard, r.Body, 2*windowUpdateMin)
		read <- struct{}{}
		<-r.Context().Done()
	}
	long := []string{"content-length", "20000000"}
	for _, test := range []struct {
		header []string
		memory int64
		window int
	}{
		{long, 4 << 30, 3 << 20}, {long, 2 << 30, 2 << 20}, {long, 512 << 20, 1 << 20},
		{[]string{"content-length", "900000"}, 4 << 30, streamWindow}, {nil, 4 << 30, streamWindow},
	} {
		e := start(t, setup{inMemory: true, handler: handler})
		e.plainEngine.uploadWindow = int64(gate.UploadWindow(test.memory))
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
