package h2

import (
	"io"
	"net/http"
	"slices"
	"testing"

	"golang.org/x/net/http2"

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

// Only a stream whose unread body grows beyond the share is reset, and its connection stays usable.
func TestUploadThatOutgrowsItsShareIsReset(t *testing.T) {
	const connections, streamsEach = 4, 3 // together they count for 18 MiB
	ended := make(chan struct{}, connections*streamsEach)
	e := start(t, setup{inMemory: true, handler: func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			<-r.Context().Done()
			ended <- struct{}{}
		}
	}})
	e.gate.SetMemoryHeadroom(machine.Headroom{Bytes: 14 << 20})
	var reset []uint32
	var clients []*rawConn
	for range connections { // all are admitted first, because an upload beyond the share would get 503
		w := e.dial(t)
		for id := uint32(1); id < 2*streamsEach; id += 2 {
			w.post(id, "/", "content-length", "20000000")
		}
		rawFrame(http2.FramePing, 0, 0, make([]byte, 8)...)(w)
		readUntil(w, func(*http2.PingFrame) bool { return true })
		clients = append(clients, w)
	}
	var w *rawConn
	for _, w = range clients {
		for id := uint32(1); id < 2*streamsEach; id += 2 {
			for range streamWindow / frameBytesMax {
				rawFrame(http2.FrameData, 0, id, make([]byte, frameBytesMax)...)(w)
			}
		}
		rawFrame(http2.FramePing, 0, 0, make([]byte, 8)...)(w)
		readUntil(w, func(f http2.Frame) bool {
			if rst, ok := f.(*http2.RSTStreamFrame); ok && rst.ErrCode == http2.ErrCodeEnhanceYourCalm {
				reset = append(reset, rst.StreamID)
			}
			return f.Header().Type == http2.FramePing
		})
	}
	if want := []uint32{5, 1, 3, 5}; !slices.Equal(reset, want) || e.gate.Stats().WindowsEnded.Load() != uint64(len(want)) {
		t.Fatalf("got resets of the streams %v and %d ended transfers, want %v", reset, e.gate.Stats().WindowsEnded.Load(), want)
	}
	for range reset {
		<-ended
	}
	w.get(7, "/")
	readUntil(w, func(f *http2.HeadersFrame) bool { return f.StreamID == 7 })
}
