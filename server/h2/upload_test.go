package h2

import (
	"io"
	"net/http"
	"testing"

	"golang.org/x/net/http2"

	"edgecdn/internal/grant"
	"edgecdn/internal/machine"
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
		{[]string{"content-length", "900000"}, 4 << 30, largeStreamWindow}, {nil, 4 << 30, largeStreamWindow},
	} {
		e := start(t, setup{inMemory: true, handler: handler})
		e.plainEngine.uploadWindow = gate.UploadWindow(test.memory)
		w := e.dial(t)
		w.post(1, "/", test.header...)
		for range 2 * windowUpdateMin / frameBytesMax {
			rawFrame(http2.FrameData, 0, 1, make([]byte, frameBytesMax)...)(w)
		}
		<-read
		rawFrame(http2.FramePing, 0, 0, make([]byte, 8)...)(w)
		left := largeStreamWindow - 2*windowUpdateMin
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

func TestUploadStartsSmallWithoutPlentyOfMemory(t *testing.T) {
	e := start(t, setup{inMemory: true, handler: func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }})
	e.gate.SetMemoryHeadroom(machine.Headroom{Bytes: 100 << 20})
	w := e.dial(t)
	w.post(1, "/", "content-length", "20000000")
	for range grant.SmallWindow / frameBytesMax {
		rawFrame(http2.FrameData, 0, 1, make([]byte, frameBytesMax)...)(w)
	}
	rawFrame(http2.FramePing, 0, 0, make([]byte, 8)...)(w)
	readUntil(w, func(f http2.Frame) bool {
		if f.Header().StreamID == 1 {
			t.Errorf("got %v, want the small window filled in silence", f)
		}
		return f.Header().Type == http2.FramePing
	})
	rawFrame(http2.FrameData, 0, 1, 0)(w)
	readUntil(w, func(f *http2.RSTStreamFrame) bool { return f.ErrCode == http2.ErrCodeFlowControl })
}
