package h2

import (
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/http2"
)

// A drain must not lose a response that is still in the kernel's send buffer.
func TestDrainDeliversToASlowClient(t *testing.T) {
	t.Parallel()
	const size = 8 << 10
	e := start(t, setup{handler: func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, strings.Repeat("x", size)) }})
	smallWindow := net.Dialer{Control: func(_, _ string, socket syscall.RawConn) error {
		return socket.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 1) })
	}}
	nc, err := smallWindow.Dial("tcp", e.httpAddr)
	if err != nil {
		t.Fatal(err)
	}
	w := newRawConn(t, nc)
	w.send(func() error { _, err := io.WriteString(nc, http2.ClientPreface); return err })
	w.send(func() error { return w.framer.WriteSettings() })
	w.get(1, "/")
	readUntil(w, func(*http2.HeadersFrame) bool { return true })
	e.gate.Connections.Drain(false)
	drained := time.Now()
	eventually(t, "the engine has had time to close", func() bool { return time.Since(drained) > drainGrace+lingerTime*3/2 })
	w.send(func() error { return w.framer.WriteWindowUpdate(0, size) })
	got := 0
	readUntil(w, func(f *http2.DataFrame) bool { got += len(f.Data()); return f.StreamEnded() })
	if reason, gotGoAway := w.waitClosed(); got != size || !gotGoAway || reason != http2.ErrCodeNo {
		t.Errorf("%d of %d bytes, GOAWAY %v with %v", got, size, gotGoAway, reason)
	}
}
