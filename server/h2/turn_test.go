package h2

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"

	"edgecdn/internal/unit"
	"edgecdn/server/gate"
)

// The client reads 160 kB a second, so the second response waits for several stall timeouts.
func TestWaitingForItsTurnIsNoStall(t *testing.T) {
	const path, size = "/a-800000", 800_000
	handler := func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, size)) }
	for name, tt := range map[string]struct {
		priority   string // of the first response
		minRate    unit.Bytes
		windowShut bool // of the second response
		wantReset  bool
	}{
		"behind an earlier response":     {"u=3", 1000, false, false},
		"behind a more urgent response":  {"u=0, i", 1000, false, false},
		"the client is too slow for two": {"u=3", 100_000, false, true},
		"its own window is shut":         {"u=3", 1000, true, true},
	} {
		for _, source := range []string{"hit", "handler"} {
			synctest.Test(t, func(t *testing.T) {
				o := setup{handler: handler}
				if source == "hit" {
					o = cachedSetup(t, sizedOrigin)
				}
				o.inMemory = true
				o.limits = gate.Limits{StallTimeout: time.Second, MinRate: tt.minRate}
				e := start(t, o)
				warming := e.dial(t, http2.Setting{ID: http2.SettingInitialWindowSize, Val: size})
				warming.get(1, path)
				warming.readSteadily(1)

				w := e.dial(t, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0})
				w.get(1, path, "priority", tt.priority)
				w.send(func() error { return w.framer.WriteWindowUpdate(1, size) })
				synctest.Wait()
				w.get(3, path, "priority", "u=3")
				if !tt.windowShut {
					w.send(func() error { return w.framer.WriteWindowUpdate(3, size) })
				}
				began := time.Now()
				reset := w.readSteadily(3)
				if reset != tt.wantReset || (reset && time.Since(began) > 3*time.Second) {
					t.Errorf("%s, %s: reset is %v after %v, want %v", name, source, reset, time.Since(began), tt.wantReset)
				}
			})
		}
	}
}

// readSteadily reads 160 kB a second until a stream ends, and reports whether it was reset.
func (w *rawConn) readSteadily(id uint32) (reset bool) {
	w.t.Helper()
	for {
		switch f := w.read().(type) {
		case nil:
			w.t.Fatalf("the connection ended, want the end of stream %d", id)
		case *http2.RSTStreamFrame:
			if f.StreamID != id {
				w.t.Errorf("stream %d was reset, want it complete", f.StreamID)
			}
			return true
		case *http2.DataFrame:
			if f.StreamID == id && f.StreamEnded() {
				return false
			}
			time.Sleep(time.Duration(f.Length) * time.Second / 160_000)
			if f.Length > 0 {
				w.send(func() error { return w.framer.WriteWindowUpdate(0, f.Length) })
			}
		}
	}
}
