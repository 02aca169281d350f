package h2

import (
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"edgecdn/server/gate"
	"edgecdn/server/wiretest"
)

// dialWithSmallBuffer is like dial, with the smallest receive buffer that the kernel allows.
func (e *testServer) dialWithSmallBuffer(t *testing.T, settings ...http2.Setting) *rawConn {
	t.Helper()
	smallWindow := net.Dialer{Control: func(_, _ string, socket syscall.RawConn) error {
		return socket.Control(func(fd uintptr) {
			_ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 1)
		})
	}}
	nc, err := smallWindow.Dial("tcp", e.httpAddr)
	if err != nil {
		t.Fatal(err)
	}
	w := newRawConn(t, nc)
	w.send(func() error { _, err := io.WriteString(nc, http2.ClientPreface); return err })
	w.send(func() error { return w.framer.WriteSettings(settings...) })
	return w
}

// A drain must not lose a response that is still in the kernel's send buffer.
func TestDrainDeliversToASlowClient(t *testing.T) {
	t.Parallel()
	const size = 8 << 10
	e := start(t, setup{handler: func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, strings.Repeat("x", size)) }})
	w := e.dialWithSmallBuffer(t)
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

// slowReader reads up to 256 bytes in each interval. Like real clients, it sends frames meanwhile.
type slowReader struct {
	w        *rawConn
	interval time.Duration
}

func (r slowReader) Read(p []byte) (int, error) {
	<-time.After(r.interval)
	if err := r.w.framer.WriteSettingsAck(); err != nil {
		return 0, err
	}
	return r.w.nc.Read(p[:min(len(p), 256)])
}

// readBodySlowly reads the response of stream 1. It opens the stream's window only once it has used it up.
func (w *rawConn) readBodySlowly(size, window int, interval time.Duration) error {
	frames := http2.NewFramer(nil, slowReader{w, interval})
	for got := 0; got < size; {
		frame, err := frames.ReadFrame()
		if err != nil {
			return fmt.Errorf("got %d bytes, want %d: %w", got, size, err)
		}
		switch frame := frame.(type) {
		case *http2.RSTStreamFrame:
			return fmt.Errorf("got %d bytes and a reset, want %d bytes", got, size)
		case *http2.DataFrame:
			got += len(frame.Data())
			if got == window {
				_ = w.framer.WriteWindowUpdate(1, uint32(window)) // after an error, the next read fails too
			}
		}
	}
	return nil
}

// The engine has nothing to write for several timeouts, while the client steadily empties the kernel's queue.
func TestSteadyClientGetsWhatTheKernelHolds(t *testing.T) {
	if testing.Short() {
		t.Skip("waits in real time")
	}
	t.Parallel()
	const size = 14 << 10 // the client takes about five timeouts for it
	for _, test := range []struct {
		name        string
		window      int
		idle, drain bool
	}{
		{name: "window used up", window: size - 1},
		{name: "idle timeout", window: size, idle: true},
		{name: "drain", window: size, drain: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			wiretest.RetryIfPaused(t, time.Second, func(stall time.Duration) error {
				limits := gate.Limits{StallTimeout: stall, MinRate: 1}
				if test.idle {
					limits.IdleTimeout = stall
				}
				e := start(t, setup{limits: limits, handler: func(w http.ResponseWriter, _ *http.Request) {
					_, _ = w.Write(make([]byte, size))
				}})
				window := http2.Setting{ID: http2.SettingInitialWindowSize, Val: uint32(test.window)}
				w := e.dialWithSmallBuffer(t, window)
				w.get(1, "/")
				readUntil(w, func(*http2.HeadersFrame) bool { return true })
				if test.drain {
					e.gate.Connections.Drain(false)
				}
				return w.readBodySlowly(size, test.window, stall/11)
			})
		})
	}
}

// A client that has stopped reading must go, although no write is blocked.
func TestStalledClientDoesNotKeepWhatTheKernelHolds(t *testing.T) {
	t.Parallel()
	const size, timeout = 14 << 10, 100 * time.Millisecond
	for _, window := range []uint32{size - 1, size} {
		limits := gate.Limits{StallTimeout: timeout, IdleTimeout: 5 * timeout, MinRate: 1}
		e := start(t, setup{limits: limits, handler: func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write(make([]byte, size))
		}})
		e.dialWithSmallBuffer(t, http2.Setting{ID: http2.SettingInitialWindowSize, Val: window}).get(1, "/")
		eventually(t, "the connection times out", func() bool { return e.stats.Idle.Load() == 1 })
	}
}

// Multipath TCP counts acknowledged bytes from a random 64-bit number.
func TestFirstDeliveryCheckAcceptsAnyCounter(t *testing.T) {
	c := &conn{listener: &gate.Listener{Gate: start(t, setup{}).gate}}
	c.writeMeter.Init(c.listener, nil, func() {})
	defer c.writeMeter.Close()
	c.writeMeter.Begin()
	c.writeMeter.End(math.MinInt64) // without a socket, this sets the counter's highest bit
	var progress delivery
	if !c.checkDelivery(&progress, true, 1) {
		t.Error("the client is too slow at the first check, want a baseline")
	}
	if c.checkDelivery(&progress, true, 1) {
		t.Error("the client passes the second check without progress, want it too slow")
	}
}
