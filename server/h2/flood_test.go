package h2

// flood_test.go checks that each kind of flood closes its connection, is counted and does not affect
// other clients.

import (
	"io"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"edgecdn/internal/testlevel"
	"edgecdn/server/gate"
)

// uncheckedFrame is like rawFrame, but ignores write errors, because the server may have closed the
// connection.
func uncheckedFrame(kind http2.FrameType, flags http2.Flags, id uint32, payload ...byte) func(w *rawConn) {
	return func(w *rawConn) { _ = w.framer.WriteRawFrame(kind, flags, id, payload) }
}

// plainRequest is a header block for GET http://a.test/ that does not use the dynamic table.
var plainRequest = []byte{0x82, 0x86, 0x84, 0x01, 6, 'a', '.', 't', 'e', 's', 't'}

// flood describes one kind of flood attack.
type flood struct {
	name           string
	kind           int
	prepare        func(w *rawConn)
	send           func(w *rawConn)
	allowedRepeats int // repetitions that stay within the budget
}

var floods = []flood{
	{"PING", floodPing, nil, uncheckedFrame(http2.FramePing, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8), 900},
	{"PING acknowledgements", floodPing, nil, uncheckedFrame(http2.FramePing, 1, 0, 1, 2, 3, 4, 5, 6, 7, 8), 900},
	{"SETTINGS", floodSettings, nil, uncheckedFrame(http2.FrameSettings, 0, 0, 0, 3, 0, 0, 0, 1), 900},
	{"SETTINGS acknowledgements", floodSettings, nil, uncheckedFrame(http2.FrameSettings, 1, 0), 900},
	{"empty DATA", floodEmpty, openStream, uncheckedFrame(http2.FrameData, 0, 1), 900},
	{"DATA that is all padding", floodEmpty, openStream, uncheckedFrame(http2.FrameData, 8, 1, append([]byte{200}, make([]byte, 200)...)...), 900},
	{"PRIORITY", floodPriority, nil, uncheckedFrame(http2.FramePriority, 0, 1, 0, 0, 0, 3, 1), 900},
	{"PRIORITY_UPDATE", floodPriority, nil, uncheckedFrame(kindPriorityUpdate, 0, 0, 0, 0, 0, 1, 'u', '=', '1'), 900},
	{"WINDOW_UPDATE", floodWindow, nil, uncheckedFrame(http2.FrameWindowUpdate, 0, 0, 0, 0, 0, 1), 900},
	{"unknown frames", floodUnknown, nil, uncheckedFrame(0x77, 0, 0), 900},
	{"rapid reset", floodReset, nil, func(w *rawConn) {
		n := w.nextID()
		uncheckedFrame(http2.FrameHeaders, 4, n, plainRequest...)(w) // the handler waits for the body
		uncheckedFrame(http2.FrameRSTStream, 0, n, 0, 0, 0, 8)(w)
	}, 150},
	{"resets of a closed stream", floodWindow, openStream, uncheckedFrame(http2.FrameRSTStream, 0, 1, 0, 0, 0, 8), 900},
	{"made you reset by WINDOW_UPDATE", floodReset, nil, func(w *rawConn) {
		n := w.nextID()
		uncheckedFrame(http2.FrameHeaders, 4, n, plainRequest...)(w)
		uncheckedFrame(http2.FrameWindowUpdate, 0, n, 0, 0, 0, 0)(w)
	}, 150},
	{"made you reset by trailers", floodReset, nil, func(w *rawConn) {
		n := w.nextID()
		uncheckedFrame(http2.FrameHeaders, 4, n, plainRequest...)(w)
		uncheckedFrame(http2.FrameHeaders, 4, n, 0x00, 1, 'a', 1, 'b')(w)
	}, 150},
	{"malformed requests", floodReset, nil, func(w *rawConn) { uncheckedFrame(http2.FrameHeaders, 5, w.nextID(), 0x82)(w) }, 150},
}

// nextID returns the stream ID for the next request.
func (w *rawConn) nextID() uint32 {
	w.usedIDs++
	return uint32(2*w.usedIDs - 1)
}

// readAll is a handler that reads the whole request body before it responds.
func readAll(w http.ResponseWriter, r *http.Request) {
	if _, err := io.Copy(io.Discard, r.Body); err == nil {
		_, _ = io.WriteString(w, "content")
	}
}

func TestFloods(t *testing.T) {
	e := start(t, setup{handler: readAll})
	for _, test := range floods {
		t.Run(test.name, func(t *testing.T) {
			w := e.dial(t)
			if test.prepare != nil {
				test.prepare(w)
			}
			read := make(chan string, 1)
			go func() { // read concurrently, or both sides could block on writes
				last := "nothing"
				for {
					f, err := w.framer.ReadFrame()
					if err != nil {
						read <- last
						return
					}
					if goAway, ok := f.(*http2.GoAwayFrame); ok {
						last = goAway.ErrCode.String()
					}
					if ping, ok := f.(*http2.PingFrame); ok && string(ping.Data[:]) == "is it ok" {
						read <- outcomeIgnored
					}
				}
			}()
			before := e.stats.Floods[test.kind].Load()
			for range test.allowedRepeats {
				test.send(w)
			}
			uncheckedFrame(http2.FramePing, 0, 0, []byte("is it ok")...)(w)
			if got := <-read; got != outcomeIgnored {
				t.Fatalf("after %d: %s", test.allowedRepeats, got)
			}
			for range floodBurst {
				test.send(w)
			}
			if got := <-read; got != http2.ErrCodeEnhanceYourCalm.String() {
				t.Errorf("ended with %s", got)
			}
			if n := e.stats.Floods[test.kind].Load() - before; n != 1 {
				t.Errorf("%d floods counted", n)
			}
		})
	}
	if resp, _ := e.tlsClient().get(t, "/"); resp.StatusCode != 200 {
		t.Error(resp.Status)
	}
}

// WINDOW_UPDATE frames after each response never count as a flood, however many responses there are.
func TestRegularWindowUpdatesAreNotAFlood(t *testing.T) {
	e := start(t, setup{})
	w := e.dial(t)
	for i := range uint32(3000) {
		id := 2*i + 1
		w.get(id, "/")
		readUntil(w, func(f *http2.DataFrame) bool { return f.StreamEnded() })
		w.send(func() error { return w.framer.WriteWindowUpdate(0, 19) })
		w.send(func() error { return w.framer.WriteWindowUpdate(id, 19) })
	}
}

// A client with large windows may receive many responses before it consumes them. It then sends a burst
// of WINDOW_UPDATE frames: Go's client sends them every 4 KiB.
func TestLateWindowUpdatesAreNotAFlood(t *testing.T) {
	const responses, size, step = 40, 100_000, 4096
	body := strings.Repeat("x", size)
	e := start(t, setup{handler: func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) }})
	w := e.dial(t, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1 << 20})
	w.send(func() error { return w.framer.WriteWindowUpdate(0, 1<<26) })
	for i := range uint32(responses) {
		w.get(2*i+1, "/")
	}
	for range responses {
		readUntil(w, func(f *http2.DataFrame) bool { return f.StreamEnded() })
	}
	for i := range uint32(responses) {
		for range size / step {
			w.send(func() error { return w.framer.WriteWindowUpdate(0, step) })
			w.send(func() error { return w.framer.WriteWindowUpdate(2*i+1, step) })
		}
	}
	w.get(2*responses+1, "/")
	readUntil(w, func(f *http2.DataFrame) bool { return f.StreamEnded() })
	if n := e.stats.Floods[floodWindow].Load(); n != 0 {
		t.Errorf("%d floods counted", n)
	}
}

// A link checker reads the header of each hit, and closes it. OkHttp repeats its reset for DATA in flight.
func TestClosingHitsEarlyIsNotAFlood(t *testing.T) {
	o := cachedSetup(t, sizedOrigin)
	warmCache(t, start(t, o).h2cClient(), "/a-10", "/a-2000")
	runInSynctest(t, o, func(t *testing.T, e *testServer) {
		for _, path := range []string{"/a-10", "/a-2000"} { // one is complete, the other parked
			w := e.dial(t, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 100})
			for range 2 * resetBurst {
				id := w.nextID()
				w.get(id, path)
				readUntil(w, func(f *http2.HeadersFrame) bool { return f.StreamID == id })
				for range 3 {
					w.send(func() error { return w.framer.WriteRSTStream(id, http2.ErrCodeCancel) })
				}
			}
		}
		if n := e.stats.Parked.Load(); n != 2*resetBurst {
			t.Errorf("%d hits were parked, want %d", n, 2*resetBurst)
		}
	})
}

// Each window size in a SETTINGS frame is applied to every open stream.
func TestSettingsPerFrameAreLimited(t *testing.T) {
	e := start(t, setup{})
	windows := slices.Repeat([]http2.Setting{{ID: http2.SettingInitialWindowSize, Val: 1000}}, 65)
	readUntil(e.dial(t, windows[:64]...), (*http2.SettingsFrame).IsAck)

	reason, _ := e.dial(t, windows...).waitClosed()
	if n := e.stats.Floods[floodSettings].Load(); reason != http2.ErrCodeEnhanceYourCalm || n != 1 {
		t.Errorf("65 settings: got %v and %d floods, want ENHANCE_YOUR_CALM and 1", reason, n)
	}
}

// TestContinuationFlood sends endless header blocks, with empty and non-empty CONTINUATION frames.
func TestContinuationFlood(t *testing.T) {
	e := start(t, setup{})
	for _, size := range []int{0, 1, 10_000} {
		before := e.stats.HeaderFloods.Load()
		w := e.dial(t)
		w.send(func() error { return w.framer.WriteRawFrame(http2.FrameHeaders, 0, 1, []byte{0x82}) })
		for range 2 * continuationsMax {
			if w.framer.WriteRawFrame(http2.FrameContinuation, 0, 1, make([]byte, size)) != nil {
				break
			}
		}
		if reason, gotGoAway := w.waitClosed(); gotGoAway && reason != http2.ErrCodeEnhanceYourCalm || e.stats.HeaderFloods.Load() != before+1 {
			t.Errorf("%d bytes each: ended with %v", size, reason)
		}
	}
}

// A request that refers to one large table entry a hundred times gets 431. It must allocate little
// memory, and the table must stay in sync with the client.
func TestHeaderBomb(t *testing.T) {
	e := start(t, setup{})
	w := e.dial(t)
	w.get(1, "/", "x-bomb", strings.Repeat("b", 3900))
	readUntil(w, func(f *http2.HeadersFrame) bool { return w.field(":status") == "200" })
	bomb := append(w.encode(":method", "GET", ":scheme", "http", ":authority", "a.test", ":path", "/"), make([]byte, 100)...)
	for i := len(bomb) - 100; i < len(bomb); i++ {
		bomb[i] = 0x80 | 62 // the index of x-bomb; 390 KB in total
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for i := range uint32(10) {
		w.send(func() error { return w.framer.WriteRawFrame(http2.FrameHeaders, 5, 3+2*i, bomb) })
		readUntil(w, func(f *http2.HeadersFrame) bool { return f.StreamID == 3+2*i && w.field(":status") == "431" })
	}
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; n > 4<<20 {
		t.Errorf("%d bytes allocated", n)
	}
	w.get(101, "/", "x-bomb", strings.Repeat("b", 3900)) // the client encodes this header as a one-byte index
	readUntil(w, func(f *http2.HeadersFrame) bool { return f.StreamID == 101 && w.field(":status") == "200" })
}

// Handlers of reset streams still count as streams, so that resets cannot bypass limits.streams.
func TestResetHandlersCountTowardStreamLimit(t *testing.T) {
	var working, limit atomic.Int64
	release := make(chan struct{})
	e := start(t, setup{limits: gate.Limits{Streams: 10}, handler: func(w http.ResponseWriter, r *http.Request) {
		now := working.Add(1)
		for was := limit.Load(); was < now && !limit.CompareAndSwap(was, now); was = limit.Load() {
		}
		defer working.Add(-1)
		<-release
	}})
	w := e.dial(t)
	for i := range uint32(50) {
		w.get(2*i+1, "/")
		w.send(func() error { return w.framer.WriteRSTStream(2*i+1, http2.ErrCodeCancel) })
	}
	readUntil(w, func(f *http2.RSTStreamFrame) bool { return f.StreamID == 99 && f.ErrCode == http2.ErrCodeRefusedStream })
	eventually(t, "10 handlers", func() bool { return working.Load() == 10 })
	close(release)
	eventually(t, "their end", func() bool { return e.gate.Inflight() == 0 })
	w.get(101, "/")
	readUntil(w, func(f *http2.HeadersFrame) bool { return f.StreamID == 101 })
	if n := e.stats.Refused.Load(); n != 40 || limit.Load() != 10 {
		t.Errorf("%d refused, %d at work", n, limit.Load())
	}
}

// A client must not pin stored responses by keeping its windows closed or opening them a byte at a
// time.
func TestStalledWindowsResetParkedHits(t *testing.T) {
	o := cachedSetup(t, sizedOrigin)
	warmCache(t, start(t, o).h2cClient(), "/a-1000", "/b-1000000") // on a server without the short timeout
	o.limits = gate.Limits{StallTimeout: 200 * time.Millisecond, MinRate: 10_000}
	e := start(t, o)
	w := e.dial(t, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0})
	for i := range uint32(5) {
		w.get(2*i+1, "/a-1000")
	}
	for range 5 {
		readUntil(w, func(f *http2.RSTStreamFrame) bool { return f.ErrCode == http2.ErrCodeEnhanceYourCalm })
	}
	w.get(11, "/b-1000000")
	var pump sync.WaitGroup
	stop := make(chan struct{})
	pump.Go(func() {
		tick := time.NewTicker(5 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-stop:
				return
			case <-tick.C:
				_ = w.framer.WriteWindowUpdate(11, 1)
			}
		}
	})
	readUntil(w, func(f *http2.RSTStreamFrame) bool {
		return f.StreamID == 11 && f.ErrCode == http2.ErrCodeEnhanceYourCalm
	})
	close(stop)
	pump.Wait()
	if n := e.stats.Stalled.Load(); n != 6 {
		t.Errorf("%d stalled", n)
	}
	eventually(t, "6 counted", func() bool { return e.gate.Stats().Stalled.Load() == 6 && e.gate.Stats().Aborted.Load() == 6 })
	if n := e.gate.Stats().ParkedBytes.Load(); n != 0 {
		t.Errorf("%d bytes are still held, want 0", n)
	}
}

// A client that requests a lot and reads nothing causes only bounded buffering, and the server keeps
// reading its frames.
func TestPendingOutputIsBounded(t *testing.T) {
	o := cachedSetup(t, sizedOrigin)
	e := start(t, o)
	warmCache(t, e.h2cClient(), "/a-1000000")
	w := e.dial(t, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1 << 30})
	w.send(func() error { return w.framer.WriteWindowUpdate(0, 1<<30) })
	for i := range uint32(100) {
		w.get(2*i+1, "/a-1000000")
	}
	c := e.largeWindowConn(t)
	eventually(t, "100 parked", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return len(c.streams) > 60 && c.writing
	})
	for i := range uint32(90) {
		w.send(func() error { return w.framer.WriteRSTStream(2*i+1, http2.ErrCodeCancel) })
	}
	eventually(t, "resets read", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		if n := c.pendingBytes(); n > pendingBytesMax+maxInlineWriteBytes {
			t.Errorf("%d bytes pending", n)
		}
		return len(c.streams) <= 10
	})
	for range 10 {
		readUntil(w, func(f *http2.DataFrame) bool { return f.StreamEnded() && f.StreamID > 180 })
	}
}

// largeWindowConn returns the server's side of the connection whose client set an initial window of
// 1<<30.
func (e *testServer) largeWindowConn(t *testing.T) (c *conn) {
	t.Helper()
	eventually(t, "a connection", func() bool {
		e.gate.Connections.Each(func(s gate.Conn) {
			one := s.(*conn)
			one.mu.Lock()
			defer one.mu.Unlock()
			if one.initialWindow == 1<<30 {
				c = one
			}
		})
		return c != nil
	})
	return c
}

// TestSoakFloods runs all floods concurrently and repeatedly, for the duration in EDGE_SOAK. Every
// request of a well-behaved client must succeed, and memory must stay bounded.
func TestSoakFloods(t *testing.T) {
	long := testlevel.SoakTime(t)
	o := cachedSetup(t, sizedOrigin)
	inner := o.handler
	o.handler = func(w http.ResponseWriter, r *http.Request) {
		if r.Host == "a.test" && r.Method == "GET" {
			inner(w, r)
			return
		}
		readAll(w, r)
	}
	e := start(t, o)
	warmCache(t, e.h2cClient(), "/good-10000")
	var attackers sync.WaitGroup
	stop := make(chan struct{})
	for _, attack := range floods {
		attackers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				w := e.dial(t)
				go func() { _, _ = io.Copy(io.Discard, w.nc) }()
				if attack.prepare != nil {
					attack.prepare(w)
				}
				for range 3 * floodBurst {
					attack.send(w)
				}
				_ = w.nc.Close()
			}
		})
	}
	good := []*client{e.h2cClient(), e.tlsClient()}
	var limit, first uint64
	served := 0
	for end := time.Now().Add(long); time.Now().Before(end); served++ {
		c := good[served%len(good)]
		r := c.request(t, "GET", "/good-10000", nil)
		r.Host = "a.test"
		if resp, body := c.do(t, r); resp.StatusCode != 200 || len(body) != 10_000 {
			t.Errorf("%s, %d bytes", resp.Status, len(body))
		}
		if served%100 == 0 {
			var stats runtime.MemStats
			runtime.ReadMemStats(&stats)
			if first == 0 {
				first = stats.HeapInuse
			}
			limit = max(limit, stats.HeapInuse)
		}
	}
	close(stop)
	attackers.Wait()
	t.Logf("%d good requests; %d MB at first, %d MB at most", served, first>>20, limit>>20)
	if limit > first+256<<20 {
		t.Error("memory grew")
	}
}
