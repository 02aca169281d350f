package h3

// limits_test.go exceeds each limit and checks its counter.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"edgecdn/request/message"
	"edgecdn/server/gate"
)

func TestHeaderLimits(t *testing.T) {
	e := start(t, setup{limits: gate.Limits{HeaderBytes: 2048, HeaderFields: 20}})
	c := newRawConn(t, e.dial())
	if got := c.readSettings()[settingMaxFieldSectionSize]; got != 2048 {
		t.Errorf("SETTINGS_MAX_FIELD_SECTION_SIZE is %d", got)
	}
	many := func(n int) (fields []message.Field) {
		for i := range n {
			fields = append(fields, message.Field{Name: fmt.Sprint("x", i), Value: "v"})
		}
		return fields
	}
	long := func(n int) message.Field { return message.Field{Name: "x", Value: strings.Repeat("\"", n)} }
	for _, tt := range []struct {
		name   string
		fields []message.Field
		status string
	}{
		{"fields within", many(20), "200"},
		{"fields beyond", many(21), "431"},
		{"bytes within", []message.Field{long(1900)}, "200"},
		{"bytes beyond", []message.Field{long(2048)}, "431"},
		{"bytes far beyond, not even read", []message.Field{long(100_000)}, "431"},
	} {
		before := e.gate.Stats().HeadersRefused.Load()
		resp := c.sendRequest(headersFrame(getFields("/h/", tt.fields...)...)).response()
		refused := e.gate.Stats().HeadersRefused.Load() - before
		if resp.status() != tt.status || refused != 0 != (tt.status == "431") {
			t.Errorf("%s: %s, %d counted", tt.name, resp.status(), refused)
		}
	}
	// Short references to the static table expand to a large header.
	bomb := append([]byte{0, 0, 0xd1, 0xd7, 0xc1, 0x50, 1, 'h'}, strings.Repeat("\xff\x16", 900)...)
	if resp := c.sendRequest(frame(frameHeaders, bomb)).response(); resp.status() != "431" {
		t.Errorf("expanding fields: %s", resp.status())
	}
	c.wantAlive()
}

func TestTrailerLimits(t *testing.T) {
	e := start(t, setup{limits: gate.Limits{HeaderBytes: 2048}, handler: echoRequest})
	c := newRawConn(t, e.dial())
	for _, n := range []int{2048, 100_000} {
		s := c.sendRequest(postHeaders, dataFrame("x"), headersFrame(message.Field{Name: "x", Value: strings.Repeat("\"", n)}))
		s.wantReset(codeExcessiveLoad)
	}
	c.wantAlive()
	if n := e.stats.StreamErrors.Load(); n != 2 {
		t.Errorf("%d counted", n)
	}
}

// A connection has at most limits.streams requests in flight.
func TestStreamLimit(t *testing.T) {
	runInSynctest(t, func(t *testing.T, n *network) {
		release := make(chan struct{})
		var peak, active atomic.Int64
		e := start(t, setup{network: n, limits: gate.Limits{Streams: 3}, handler: func(http.ResponseWriter, *http.Request) {
			peak.Store(max(peak.Load(), active.Add(1)))
			<-release
			active.Add(-1)
		}})
		c := newRawConn(t, e.dial())
		var streams []*stream
		for range 3 {
			streams = append(streams, c.sendRequest(getHeaders))
		}
		if _, err := c.q.OpenStream(); err == nil {
			t.Error("a fourth stream could be opened")
		}
		close(release)
		for _, s := range streams {
			s.response()
		}
		c.wantAlive()
		if n := peak.Load(); n > 3 {
			t.Errorf("%d at once", n)
		}
	})
}

func TestRequestsPerConnectionLimit(t *testing.T) {
	runInSynctest(t, func(t *testing.T, n *network) {
		e := start(t, setup{network: n, limits: gate.Limits{ConnectionRequests: 3}})
		c := newRawConn(t, e.dial())
		for range 3 {
			if resp := c.sendRequest(getHeaders).response(); resp.status() != "200" {
				t.Errorf("%+v", resp)
			}
		}
		if first, second := c.readGoaway(), c.readGoaway(); first != goawayMaxID || second != 12 {
			t.Errorf("GOAWAY %d, %d", first, second)
		}
		c.wantClosed(codeNoError)
		if n := e.stats.RequestsMax.Load(); n != 1 {
			t.Errorf("%d counted", n)
		}
	})
}

func TestHeaderTimeout(t *testing.T) {
	runInSynctest(t, func(t *testing.T, n *network) {
		e := start(t, setup{network: n, limits: gate.Limits{HeaderTimeout: 50 * time.Millisecond}})
		c := newRawConn(t, e.dial())
		for _, part := range [][]byte{{frameHeaders}, getHeaders[:len(getHeaders)/2], frame(0x21, []byte("x"))} {
			s := c.open()
			s.write(part)
			s.wantReset(codeRequestIncomplete)
		}
		if n := e.stats.HeaderTimeouts.Load(); n != 3 {
			t.Errorf("%d counted", n)
		}
		c.wantAlive()
	})
}

func TestIdleTimeout(t *testing.T) {
	runInSynctest(t, func(t *testing.T, n *network) {
		e := start(t, setup{network: n, limits: gate.Limits{IdleTimeout: 500 * time.Millisecond}})
		c := newRawConn(t, e.dial())
		c.wantAlive()
		if id := c.readGoaway(); id != 4 {
			t.Errorf("GOAWAY %d", id)
		}
		c.wantClosed(codeNoError)
		if n := e.stats.IdleClosed.Load(); n != 1 {
			t.Errorf("%d counted", n)
		}
	})
}

// The idle timeout does not close a connection while a slow handler is running.
func TestBusyIsNotIdle(t *testing.T) {
	runInSynctest(t, func(t *testing.T, n *network) {
		e := start(t, setup{network: n, limits: gate.Limits{IdleTimeout: 400 * time.Millisecond}, handler: func(w http.ResponseWriter, r *http.Request) {
			<-time.After(time.Second)
			_, _ = io.WriteString(w, "at last")
		}})
		c := newRawConn(t, e.dial())
		if resp := c.sendRequest(getHeaders).response(); resp.body != "at last" {
			t.Errorf("%+v", resp)
		}
	})
}

// A flood of any kind of useless frame or stream closes the connection.
func TestFloods(t *testing.T) {
	repeat := func(n int, b []byte) []byte { return []byte(strings.Repeat(string(b), n)) }
	const enough = maxIgnoredFrames + 2*ignoredFramesPerRequest
	for _, tt := range []struct {
		name    string
		do      func(c *rawConn)
		ignored bool
	}{
		{"unknown frames on the control stream", onControlStream(repeat(enough, frame(0x21, nil))), true},
		{"a huge unknown frame on the control stream", onControlStream(frame(0x21, make([]byte, enough*controlPayloadMax))), true},
		{"unknown frames on a request stream", onRequestStream(repeat(enough, frame(0x21, nil)), getHeaders), true},
		{"a huge unknown frame on a request stream", onRequestStream(frame(0x21, make([]byte, maxUnknownFrameBytes+1)), getHeaders), false},
		{"empty DATA frames", onRequestStream(headersFrame(requestFields("POST", "/h/read")...), repeat(enough, dataFrame(""))), true},
		{"unknown streams", func(c *rawConn) {
			for range enough {
				s, err := c.q.OpenUniStreamSync(c.timeoutContext())
				if err != nil {
					return // the server has already closed the connection
				}
				_, _ = s.Write([]byte{0x21})
				_ = s.Close()
			}
		}, true},
		{"PRIORITY_UPDATE", onControlStream(repeat(enough, frame(framePriorityRequest, append(varints(8), "u=1"...)))), true},
		{"MAX_PUSH_ID", onControlStream(repeat(enough, frame(frameMaxPushID, varints(1)))), true},
		{"GOAWAY", onControlStream(repeat(enough, frame(frameGoaway, varints(1)))), true},
		{"capacities on the encoder stream", onEncoderStream(repeat(enough, []byte{0x20})...), true},
		{"cancellations on the decoder stream", onDecoderStream(repeat(enough, []byte{0x41})...), true},
		{"settings that are too long", func(c *rawConn) { c.openUni(streamControl, frame(frameSettings, make([]byte, controlPayloadMax+1))) }, false},
		{"settings that are too many", func(c *rawConn) {
			var many []uint64
			for i := range uint64(settingsMax + 1) {
				many = append(many, 0x21+0x1f*i, 0)
			}
			sendSettings(many...)(c)
		}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			e := start(t, setup{handler: echoRequest})
			c := newRawConn(t, e.dial())
			tt.do(c)
			c.wantClosed(codeExcessiveLoad)
			eventually(t, "its count", func() bool { return e.stats.Floods.Load() == 1 })
			if n := e.stats.Ignored.Load(); tt.ignored && n < maxIgnoredFrames {
				t.Errorf("%d ignored were counted", n)
			}
		})
	}
}

// TestResetFlood rapidly opens requests and cancels them, or makes the server reset them
// (CVE-2023-44487 and CVE-2025-8671 in HTTP/2). No more than limits.streams handlers may run at once.
func TestResetFlood(t *testing.T) {
	for _, tt := range []struct {
		name string
		do   func(s *stream)
	}{
		{"reset before the end", func(s *stream) {
			s.write(postHeaders)
			s.CancelWrite(codeRequestCancelled)
			s.CancelRead(codeRequestCancelled)
		}},
		{"stopped after the end", func(s *stream) {
			s.write(getHeaders)
			s.close()
			s.CancelRead(codeRequestCancelled)
		}},
		{"made to be reset by the header", func(s *stream) {
			s.write(getWith("connection", "close")...)
			s.close()
		}},
		{"made to be reset by the body", func(s *stream) {
			s.write(postWithLength("3", dataFrame("four"))...)
			s.close()
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var busy, peak atomic.Int64
			e := start(t, setup{limits: gate.Limits{Streams: 20}, handler: func(w http.ResponseWriter, r *http.Request) {
				peak.Store(max(peak.Load(), busy.Add(1)))
				defer busy.Add(-1)
				_, _ = io.Copy(io.Discard, r.Body)
				<-r.Context().Done()
				<-time.After(time.Millisecond) // simulates slow cleanup
			}})
			c := newRawConn(t, e.dial())
			for range 2*resetAllowance + 100 {
				s, err := c.q.OpenStreamSync(c.timeoutContext())
				if err != nil {
					break
				}
				tt.do(&stream{Stream: s, t: t})
			}
			c.wantClosed(codeExcessiveLoad)
			eventually(t, "all handlers gone", func() bool { return busy.Load() == 0 })
			if n := peak.Load(); n > 20 {
				t.Errorf("%d handlers at once", n)
			}
			if n := e.stats.Resets.Load(); n <= resetAllowance {
				t.Errorf("%d resets counted", n)
			}
		})
	}
}

// A link checker reads the header of each response, and closes it.
func TestClosingResponsesEarlyIsNotAFlood(t *testing.T) {
	for _, path := range []string{"/100000", "/h/"} {
		runInSynctest(t, func(t *testing.T, n *network) {
			body := bodyOfSize(100_000)
			e := start(t, setup{network: n, handler: func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(body) }})
			request := headersFrame(getFields(path)...)
			newRawConn(t, e.dial()).sendRequest(request).response()
			c := newRawConn(t, e.dial(smallWindows))
			for range resetAllowance + 10 {
				s := c.sendRequest(request)
				s.readHeader()
				s.CancelRead(codeRequestCancelled)
			}
			if err := context.Cause(c.q.Context()); err != nil {
				t.Errorf("%s: the connection ended with %v, want it open", path, err)
			}
		})
	}
}

// At most limits.streams priority updates are stored for future requests.
func TestPendingPrioritiesLimit(t *testing.T) {
	e := start(t, setup{limits: gate.Limits{Streams: 4}})
	c := newRawConn(t, e.dial())
	var updates [][]byte
	for i := range uint64(10) {
		updates = append(updates, frame(framePriorityRequest, append(varints(4*i), "u=1"...)))
	}
	onControlStream(updates...)(c)
	eventually(t, "updates dropped", func() bool { return e.stats.PrioritiesDropped.Load() == 6 })
	c.wantAlive()
}

// smallWindows gives a client tiny flow-control windows that never grow.
func smallWindows(q *quic.Config) {
	q.InitialStreamReceiveWindow, q.MaxStreamReceiveWindow = 64, 64
	q.InitialConnectionReceiveWindow, q.MaxConnectionReceiveWindow = 4096, 4096
}

// A response to a client that does not read is aborted, whether it is a hit or comes from a handler.
func TestTinyWindows(t *testing.T) {
	runInSynctest(t, func(t *testing.T, n *network) {
		e := start(t, setup{network: n, limits: gate.Limits{StallTimeout: 100 * time.Millisecond}, handler: func(w http.ResponseWriter, r *http.Request) {
			_, err := w.Write(bodyOfSize(100_000))
			if err == nil {
				err = http.NewResponseController(w).Flush()
			}
			if err != nil {
				panic(http.ErrAbortHandler)
			}
		}})
		warm := newRawConn(t, e.dial())
		warm.sendRequest(headersFrame(getFields("/100000")...)).response()
		for _, path := range []string{"/100000", "/h/"} {
			before := e.gate.Stats().Stalled.Load()
			c := newRawConn(t, e.dial(smallWindows))
			c.sendRequest(headersFrame(getFields(path)...))
			eventually(t, path+" cut", func() bool {
				return e.gate.Stats().Stalled.Load() > before && e.gate.Inflight() == 0
			})
		}
		if n := e.gate.Stats().Aborted.Load(); n != 2 {
			t.Errorf("%d aborted", n)
		}
	})
}

// A short hit that exceeds the flow-control window is sent as the window opens.
func TestHitBlockedByFlowControl(t *testing.T) {
	runInSynctest(t, func(t *testing.T, n *network) {
		e := start(t, setup{network: n})
		newRawConn(t, e.dial()).sendRequest(headersFrame(getFields("/1000")...)).response()
		c := newRawConn(t, e.dial(smallWindows))
		if resp := c.sendRequest(headersFrame(getFields("/1000")...)).response(); resp.body != string(bodyOfSize(1000)) {
			t.Errorf("%+v", resp)
		}
		if n := e.stats.Blocked.Load(); n != 1 {
			t.Errorf("%d blocked", n)
		}
	})
}

// Reading a request body that stalls returns an error.
func TestStalledBody(t *testing.T) {
	runInSynctest(t, func(t *testing.T, n *network) {
		failed := make(chan error, 1)
		e := start(t, setup{network: n, limits: gate.Limits{StallTimeout: 100 * time.Millisecond}, handler: func(w http.ResponseWriter, r *http.Request) {
			_, err := io.Copy(io.Discard, r.Body)
			failed <- err
		}})
		c := newRawConn(t, e.dial())
		s := c.open()
		s.write(postHeaders, dataFrame("some"))
		if err := wait(t, failed); err == nil {
			t.Error("the body ended well")
		}
		if n := e.gate.Stats().Stalled.Load(); n != 1 {
			t.Errorf("%d stalled", n)
		}
		s.response()
		s.wantStopped(codeNoError)
	})
}

// An upload below limits.min_rate is aborted, even though it never stalls.
func TestMinRate(t *testing.T) {
	runInSynctest(t, func(t *testing.T, n *network) {
		failed := make(chan error, 1)
		e := start(t, setup{network: n, limits: gate.Limits{StallTimeout: 200 * time.Millisecond, MinRate: 1000}, handler: func(w http.ResponseWriter, r *http.Request) {
			_, err := io.Copy(io.Discard, r.Body)
			failed <- err
		}})
		c := newRawConn(t, e.dial())
		s := c.open()
		s.write(postHeaders)
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				s.write(dataFrame("x"))
				continue
			case err := <-failed:
				if err == nil {
					t.Error("the body ended well")
				}
			case <-time.After(testTimeout):
				t.Error("was never cut")
			}
			return
		}
	})
}

// A response that is read slower than limits.min_rate is aborted, even though it never stalls. This
// applies to hits and to handlers.
func TestSlowReader(t *testing.T) {
	runInSynctest(t, func(t *testing.T, n *network) {
		e := start(t, setup{network: n, limits: gate.Limits{StallTimeout: 200 * time.Millisecond, MinRate: 100_000}, handler: func(w http.ResponseWriter, r *http.Request) {
			_, _ = w.Write(bodyOfSize(100_000))
		}})
		newRawConn(t, e.dial()).sendRequest(headersFrame(getFields("/100000")...)).response()
		for _, path := range []string{"/100000", "/h/"} {
			before := e.gate.Stats().Stalled.Load()
			s := newRawConn(t, e.dial(smallWindows)).sendRequest(headersFrame(getFields(path)...))
			tick := time.NewTicker(5 * time.Millisecond)
			var err error
			for took := 0; err == nil; {
				<-tick.C
				var n int
				n, err = s.Read(make([]byte, 10))
				if took += n; took > 90_000 {
					t.Fatalf("%s: took it all", path)
				}
			}
			tick.Stop()
			var reset *quic.StreamError
			if !errors.As(err, &reset) || !reset.Remote {
				t.Errorf("%s: %v", path, err)
			}
			if n := e.gate.Stats().Stalled.Load(); n != before+1 {
				t.Errorf("%s: %d stalled", path, n-before)
			}
		}
	})
}

// A GET whose stream never ends gets 408 after limits.stall_timeout.
func TestRequestWithoutFIN(t *testing.T) {
	runInSynctest(t, func(t *testing.T, n *network) {
		e := start(t, setup{network: n, limits: gate.Limits{StallTimeout: 50 * time.Millisecond}})
		c := newRawConn(t, e.dial())
		s := c.open()
		s.write(getHeaders)
		if resp := s.response(); resp.status() != "408" {
			t.Errorf("%+v", resp)
		}
		s.wantStopped(codeNoError)
	})
}

// A GET is still a hit if the end of its stream arrives late. With Content-Length: 0, it is served
// without waiting for the end.
func TestHitWithLateOrMissingFIN(t *testing.T) {
	e := start(t, setup{})
	c := newRawConn(t, e.dial())
	c.sendRequest(headersFrame(getFields("/1000")...)).response()
	late := c.open()
	late.write(headersFrame(getFields("/1000")...))
	c.wantAlive() // the waiting request does not block others
	late.close()
	if resp := late.response(); !strings.HasPrefix(resp.header["cache-status"], "edge; hit") {
		t.Errorf("%+v", resp.header)
	}
	never := c.open()
	never.write(headersFrame(getFields("/1000", message.Field{Name: "content-length", Value: "0"})...))
	if resp := never.response(); !strings.HasPrefix(resp.header["cache-status"], "edge; hit") {
		t.Errorf("%+v", resp.header)
	}
}
