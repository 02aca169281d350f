package h2

import (
	"fmt"
	"io"
	"net"
	"syscall"
	"testing"

	"golang.org/x/net/http2"

	"edgecdn/server/gate"
)

// A slow client has requested megabytes of images. Few of them may be in buffers that
// an urgent response cannot overtake.
func TestUrgentResponseOvertakesImages(t *testing.T) {
	for _, size := range []int{15_000, 100_000, 500_000} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			e, image := start(t, cachedSetup(t, sizedOrigin)), fmt.Sprintf("/a-%d", size)
			warmCache(t, e.h2cClient(), image, "/b-20000")
			w := e.dialSlow(t)
			for id := uint32(1); id < 201; id += 2 {
				w.get(id, image, "priority", "u=5")
			}
			before := 0
			readUntil(w, func(f *http2.DataFrame) bool { before += len(f.Data()); return before > 200_000 })
			w.get(201, "/b-20000", "priority", "u=0")
			eventually(t, "the urgent request is read", func() bool { return e.hasRead(201) })
			before = 0
			readUntil(w, func(f *http2.DataFrame) bool { before += len(f.Data()); return f.StreamID == 201 })
			if before > 128<<10 {
				t.Errorf("%d bytes arrived before the urgent response", before)
			}
		})
	}
}

// dialSlow connects with large HTTP/2 windows and a small TCP window.
func (e *testServer) dialSlow(t *testing.T) *rawConn {
	dialer := net.Dialer{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 16<<10) })
	}}
	nc, err := dialer.Dial("tcp", e.httpAddr)
	if err != nil {
		t.Fatal(err)
	}
	w := newRawConn(t, nc)
	w.send(func() error { _, err := io.WriteString(nc, http2.ClientPreface); return err })
	w.send(func() error {
		return w.framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 6 << 20})
	})
	w.send(func() error { return w.framer.WriteWindowUpdate(0, 15<<20) })
	return w
}

// hasRead reports whether a connection has read the request with this stream ID.
func (e *testServer) hasRead(id uint32) (read bool) {
	e.gate.Connections.Each(func(s gate.Conn) {
		c := s.(*conn)
		c.mu.Lock()
		defer c.mu.Unlock()
		read = read || c.lastID >= id
	})
	return read
}
