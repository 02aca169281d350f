package h2

// timeout_test.go tests the timeouts for stalled and idle clients, and how connections shut down.

import (
	"errors"
	"io"
	"net/http"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"

	"edgecdn/server/gate"
)

// A download is aborted if the client keeps its flow control windows closed, or does not read from the
// socket.
func TestStalledDownloadsAreAborted(t *testing.T) {
	failed := make(chan error, 1)
	e := start(t, setup{limits: gate.Limits{StallTimeout: 200 * time.Millisecond}, handler: func(w http.ResponseWriter, r *http.Request) {
		block := make([]byte, 256<<10)
		for {
			if _, err := w.Write(block); err != nil {
				failed <- err
				return
			}
		}
	}})
	w := e.dial(t)
	w.get(1, "/")
	if err := <-failed; !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error(err)
	}
	readUntil(w, func(f *http2.RSTStreamFrame) bool { return f.ErrCode == http2.ErrCodeEnhanceYourCalm })
	w = e.dial(t, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1 << 30})
	w.send(func() error { return w.framer.WriteWindowUpdate(0, 1<<30) })
	w.get(1, "/")
	if err := <-failed; !errors.Is(err, os.ErrDeadlineExceeded) { // from the stream's or the connection's meter, whichever fires first
		t.Error(err)
	}
	eventually(t, "the end of the connection", func() bool { return e.stats.TooSlow.Load() == 1 })
	eventually(t, "2 aborted", func() bool { return e.gate.Stats().Aborted.Load() == 2 && e.gate.Stats().Stalled.Load() == 2 })
}

// The stall timeout also applies to small responses, both from handlers and from the gate.
func TestStalledSmallResponsesAreReset(t *testing.T) {
	runInSynctest(t, setup{limits: gate.Limits{StallTimeout: 100 * time.Millisecond}}, func(t *testing.T, e *testServer) {
		w := e.dial(t, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0})
		for i, path := range []string{"/handler", "/bad path"} {
			id := uint32(2*i + 1)
			w.get(id, path)
			readUntil(w, func(f *http2.RSTStreamFrame) bool {
				return f.StreamID == id && f.ErrCode == http2.ErrCodeEnhanceYourCalm
			})
		}
		eventually(t, "2 stalled", func() bool { return e.gate.Stats().Stalled.Load() == 2 })
	})
}

// An upload times out if the client stops or sends too slowly, but not while the handler is not
// reading.
func TestStalledUploadsTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failed := make(chan error, 1)
		read := make(chan struct{})
		e := start(t, setup{inMemory: true, limits: gate.Limits{StallTimeout: 200 * time.Millisecond, MinRate: 10_000}, handler: func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/later" {
				<-read
			}
			_, err := io.ReadAll(r.Body)
			failed <- err
		}})
		w := e.dial(t)
		w.post(1, "/")
		w.send(func() error { return w.framer.WriteData(1, false, []byte("half")) })
		if err := <-failed; !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error(err)
		}
		w.post(3, "/")
		tick := time.NewTicker(5 * time.Millisecond)
		defer tick.Stop()
		for waiting := true; waiting; {
			select {
			case err := <-failed:
				if !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Error(err)
				}
				waiting = false
			case <-tick.C:
				w.send(func() error { return w.framer.WriteData(3, false, []byte("x")) })
			}
		}
		w.post(5, "/later")
		time.AfterFunc(500*time.Millisecond, func() { _ = w.framer.WriteData(5, true, []byte("all")); close(read) })
		if err := <-failed; err != nil {
			t.Error(err)
		}
	})
}

// An idle connection ends with GOAWAY, even if the client keeps sending PING.
func TestIdleConnectionsEnd(t *testing.T) {
	runInSynctest(t, setup{limits: gate.Limits{IdleTimeout: 200 * time.Millisecond}}, func(t *testing.T, e *testServer) {
		w := e.dial(t)
		w.get(1, "/")
		readUntil(w, func(f *http2.DataFrame) bool { return f.StreamEnded() })
		done := make(chan struct{})
		go func() {
			defer close(done)
			tick := time.NewTicker(20 * time.Millisecond)
			defer tick.Stop()
			for range tick.C {
				if w.framer.WritePing(false, [8]byte{}) != nil {
					return
				}
			}
		}()
		goAway := readUntil(w, func(f *http2.GoAwayFrame) bool { return true })
		if goAway.ErrCode != http2.ErrCodeNo || goAway.LastStreamID != 1 || e.stats.Idle.Load() != 1 {
			t.Errorf("%v, %d idle", goAway, e.stats.Idle.Load())
		}
		_ = w.nc.Close()
		<-done
	})
}

// The idle timeout starts at the end of a response, even if the client sends nothing more.
func TestSilentConnectionsEnd(t *testing.T) {
	runInSynctest(t, setup{limits: gate.Limits{IdleTimeout: 100 * time.Millisecond}}, func(t *testing.T, e *testServer) {
		w := e.dial(t)
		w.get(1, "/")
		readUntil(w, func(f *http2.GoAwayFrame) bool { return f.ErrCode == http2.ErrCodeNo && f.LastStreamID == 1 })
	})
}

// A slow handler keeps its connection open beyond the idle timeout.
func TestBusyConnectionsAreNotIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := start(t, setup{inMemory: true, limits: gate.Limits{IdleTimeout: 50 * time.Millisecond}, handler: func(w http.ResponseWriter, r *http.Request) {
			<-time.After(300 * time.Millisecond)
		}})
		w := e.dial(t)
		w.get(1, "/")
		readUntil(w, func(f *http2.HeadersFrame) bool { return f.StreamID == 1 && w.field(":status") == "200" })
	})
}

// An incomplete preface, frame or header block must time out.
func TestHeaderTimeout(t *testing.T) {
	runInSynctest(t, setup{limits: gate.Limits{HeaderTimeout: 100 * time.Millisecond}}, func(t *testing.T, e *testServer) {
		for i, begin := range []func(w *rawConn){
			func(w *rawConn) {},
			func(w *rawConn) { _, _ = io.WriteString(w.nc, preface[:10]) },
			func(w *rawConn) { _, _ = io.WriteString(w.nc, preface) },
			func(w *rawConn) {
				_, _ = io.WriteString(w.nc, preface)
				_ = w.framer.WriteSettings()
				_ = w.framer.WriteRawFrame(http2.FrameHeaders, 0, 1, plainRequest)
			},
			func(w *rawConn) {
				_, _ = io.WriteString(w.nc, preface)
				_ = w.framer.WriteSettings()
				_, _ = w.nc.Write(appendHeader(nil, 100, kindHeaders, 5, 1))
			},
		} {
			w := e.dialWithoutPreface(t)
			begin(w)
			if reason, gotGoAway := w.waitClosed(); !gotGoAway || reason != http2.ErrCodeEnhanceYourCalm || e.stats.HeaderTimeouts.Load() != uint64(i+1) {
				t.Errorf("case %d: ended with %v, %v", i, reason, gotGoAway)
			}
		}
	})
}

// Reaching limits.connection_requests triggers GOAWAY. Requests sent before the client could see it are
// still served.
func TestRequestsPerConnectionLimit(t *testing.T) {
	runInSynctest(t, setup{limits: gate.Limits{ConnectionRequests: 3}}, func(t *testing.T, e *testServer) {
		w := e.dial(t)
		for id := uint32(1); id <= 9; id += 2 {
			w.get(id, "/")
		}
		gotGoAway, responses := false, 0
		readUntil(w, func(f http2.Frame) bool {
			switch f := f.(type) {
			case *http2.GoAwayFrame:
				gotGoAway = f.LastStreamID == streamIDMax && f.ErrCode == http2.ErrCodeNo
			case *http2.DataFrame:
				if f.StreamEnded() {
					responses++
				}
			}
			return gotGoAway && responses == 5
		})
		w.send(func() error { return w.framer.WritePing(true, [8]byte([]byte(drainPing))) })
		goAway := readUntil(w, func(f *http2.GoAwayFrame) bool { return true })
		if goAway.LastStreamID != 9 || e.stats.Exhausted.Load() != 1 {
			t.Errorf("%v, %d exhausted", goAway, e.stats.Exhausted.Load())
		}
		if w.read() != nil {
			t.Error("the connection goes on")
		}
	})
}

// A drain sends a first GOAWAY, and a final one once the client has read it. Later requests are
// ignored, requests in flight complete, and then the connection closes.
func TestDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		e := start(t, setup{inMemory: true, handler: func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/wait" {
				<-release
			}
			_, _ = io.WriteString(w, "answered")
		}})
		w := e.dial(t)
		w.get(1, "/wait")
		w.get(3, "/")
		readUntil(w, func(f *http2.DataFrame) bool { return f.StreamID == 3 && f.StreamEnded() })
		e.gate.Connections.Drain(false)
		readUntil(w, func(f *http2.GoAwayFrame) bool { return f.LastStreamID == streamIDMax })
		w.get(5, "/") // as if sent before the client saw GOAWAY
		readUntil(w, func(f *http2.DataFrame) bool { return f.StreamID == 5 && f.StreamEnded() })
		w.send(func() error { return w.framer.WritePing(true, [8]byte([]byte(drainPing))) })
		readUntil(w, func(f *http2.GoAwayFrame) bool { return f.LastStreamID == 5 && f.ErrCode == http2.ErrCodeNo })
		w.post(7, "/") // after the final GOAWAY, so it is ignored
		w.send(func() error { return w.framer.WriteData(7, true, []byte("x")) })
		w.send(func() error { return w.framer.WritePing(false, [8]byte{1}) })
		readUntil(w, func(f *http2.PingFrame) bool { return f.IsAck() })
		close(release)
		readUntil(w, func(f *http2.DataFrame) bool { return f.StreamID == 1 && f.StreamEnded() })
		if f := w.read(); f != nil {
			t.Errorf("%v after the last response", f)
		}
		late := e.dial(t) // a connection opened during a drain gets GOAWAY with its first response
		late.get(1, "/")
		readUntil(late, func(f *http2.GoAwayFrame) bool { return f.LastStreamID == streamIDMax })
		readUntil(late, func(f *http2.DataFrame) bool { return f.StreamID == 1 && f.StreamEnded() })
	})
}

// A connection opened during a drain gets GOAWAY after gate.FirstRequestGrace if it sends no request.
func TestDrainOfNewConnectionWithoutRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := start(t, setup{inMemory: true})
		e.gate.Connections.Drain(false)
		begun := time.Now()
		readUntil(e.dial(t), func(f *http2.GoAwayFrame) bool { return f.LastStreamID == streamIDMax })
		if took := time.Since(begun); took < gate.FirstRequestGrace {
			t.Errorf("told after %v", took)
		}
	})
}

// A client that does not acknowledge the PING gets the final GOAWAY after drainGrace.
func TestDrainWithoutPingAck(t *testing.T) {
	runInSynctest(t, setup{}, func(t *testing.T, e *testServer) {
		w := e.dial(t)
		w.get(1, "/")
		readUntil(w, func(f *http2.DataFrame) bool { return f.StreamEnded() })
		e.gate.Connections.Drain(false)
		readUntil(w, func(f *http2.GoAwayFrame) bool { return f.LastStreamID == streamIDMax })
		readUntil(w, func(f *http2.GoAwayFrame) bool { return f.LastStreamID == 1 })
		if f := w.read(); f != nil {
			t.Errorf("%v after GOAWAY", f)
		}
	})
}

// net/http clients that send requests continuously must see no error when their connection is drained.
func TestDrainLosesNothing(t *testing.T) {
	e := start(t, setup{})
	c := e.tlsClient()
	done := make(chan error, 8)
	started := make(chan struct{}, 8)
	for range cap(done) {
		go func() {
			for i := range 200 {
				if i == 20 {
					started <- struct{}{}
				}
				resp, err := c.Get(c.baseURL + "/")
				if err == nil {
					_, err = io.Copy(io.Discard, resp.Body)
					_ = resp.Body.Close()
				}
				if err != nil {
					done <- err
					return
				}
			}
			done <- nil
		}()
	}
	for range cap(started) {
		<-started
	}
	e.gate.Connections.Drain(false)
	e.gate.Connections.Resume() // new connections are not drained
	for range cap(done) {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

// Gate.Abort cancels running handlers, closes their connections and rejects new ones.
func TestAbort(t *testing.T) {
	entered, left := make(chan struct{}), make(chan struct{})
	e := start(t, setup{handler: func(w http.ResponseWriter, r *http.Request) {
		close(entered)
		<-r.Context().Done()
		close(left)
	}})
	w := e.dial(t)
	w.get(1, "/")
	<-entered
	e.gate.Abort()
	<-left
	w.waitClosed()
	nc := e.dialWithoutPreface(t)
	if f := nc.read(); f != nil {
		t.Errorf("%v after Cut", f)
	}
}
