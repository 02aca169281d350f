package h3

import (
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"edgecdn/internal/unit"
	"edgecdn/request/message"
	"edgecdn/server/gate"
)

// These tests run in a synctest bubble.

// The more urgent of two responses is sent first, for hits and handlers. The priority comes from the
// header or from a PRIORITY_UPDATE (RFC 9218 5, 7, 10).
func TestPriorityOrder(t *testing.T) {
	const size = 300_000
	for _, tt := range []struct {
		name, path, first, second, update string
	}{
		{"hits", "/300000", "u=7", "u=0", ""},
		{"handlers", "/h/", "u=7", "u=0", ""},
		{"hits, told before", "/300000", "u=1", "u=7", "u=0"},
		{"handlers, told before", "/h/", "u=1", "u=7", "u=0"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			runInSynctest(t, func(t *testing.T, n *network) {
				e := start(t, setup{network: n, handler: func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(bodyOfSize(size)) }})
				newRawConn(t, e.dial()).sendRequest(headersFrame(getFields("/300000")...)).response()
				c := newRawConn(t, e.dial(withSmallConnectionWindow))
				if tt.update != "" {
					before := e.stats.Ignored.Load()
					onControlStream(frame(framePriorityRequest, append(varints(4), tt.update...)))(c)
					eventually(t, "the update read", func() bool { return e.stats.Ignored.Load() > before })
				}
				slow := c.sendWithPriority(tt.path, tt.first)
				slow.readHeader()
				fast := c.sendWithPriority(tt.path, tt.second)
				var got atomic.Int64
				done := make(chan struct{})
				go func() {
					defer close(done)
					buf := make([]byte, 1000)
					for {
						n, err := slow.in.Read(buf)
						got.Add(int64(n))
						if err != nil {
							return
						}
					}
				}()
				if _, err := io.CopyN(io.Discard, fast.in, 20_000); err != nil { // wait until the urgent response is flowing
					t.Fatal(err)
				}
				before := got.Load()
				if n, err := io.Copy(io.Discard, fast.in); err != nil || n < size-20_000 {
					t.Errorf("%d bytes, %v", n, err)
				}
				// The other response should receive only the data already in flight, about one
				// connection window. With equal shares it would receive as much as the urgent one.
				if took := got.Load() - before; took > size/4 {
					t.Errorf("the other one had %d of %d bytes in the meantime", took, size)
				}
				<-done
			})
		})
	}
}

// A download is under way when the client asks for an image with the default urgency.
func TestLongResponseLosesItsUrgency(t *testing.T) {
	const imageBytes = 400_000
	const shareMin, shareMax = imageBytes / 2, imageBytes * 3 / 2 // about as much as the image
	for name, tt := range map[string]struct {
		after       int64  // bytes of the download before the image is requested
		early, late string // PRIORITY_UPDATE for the download, at its start and just before the image
		least, most int64  // bytes of the download that arrive beside the image
	}{
		"it is urgent at first":     {100_000, "", "", urgentBytesMax, urgentBytesMax + shareMax},
		"then it shares":            {1_200_000, "", "", shareMin, shareMax},
		"an update cannot raise it": {1_200_000, "", "u=0, i", shareMin, shareMax},
		"a low urgency stays low":   {1_200_000, "u=7, i", "", 0, shareMin},
	} {
		runInSynctest(t, func(t *testing.T, n *network) {
			e := start(t, setup{network: n, handler: func(w http.ResponseWriter, _ *http.Request) {
				for range 20 {
					_, _ = w.Write(bodyOfSize(128 << 10))
				}
			}})
			c := newRawConn(t, e.dial(withSmallConnectionWindow))
			control := c.openUni(streamControl, frame(frameSettings, nil))
			read := func(s *stream, bytes int64, thenUpdate string) {
				if _, err := io.CopyN(io.Discard, s.in, bytes); err != nil {
					t.Fatal(err)
				}
				if thenUpdate != "" {
					_, _ = control.Write(frame(framePriorityRequest, append(varints(0), thenUpdate...)))
				}
			}
			download := c.sendWithPriority("/h/", "u=0, i")
			read(download, 1, tt.early)
			read(download, tt.after, tt.late)
			image := c.sendWithPriority("/400000", "u=3, i")
			var received atomic.Int64
			done := make(chan struct{})
			go func() {
				defer close(done)
				for {
					n, err := io.CopyN(io.Discard, download.in, 1000)
					received.Add(n)
					if err != nil {
						return
					}
				}
			}()
			image.response()
			if got := received.Load(); got < tt.least || got > tt.most {
				t.Errorf("%s: %d bytes of the download came beside the image, want %d to %d", name, got, tt.least, tt.most)
			}
			<-done
		})
	}
}

// The client reads 160 kB a second, so the second response waits for several stall timeouts.
func TestWaitingForItsTurnIsNoStall(t *testing.T) {
	const size = 800_000
	for name, tt := range map[string]struct {
		priority  string // of the first response
		minRate   unit.Bytes
		wantReset bool
	}{
		"behind an earlier response":     {"u=3", 10_000, false},
		"behind a more urgent response":  {"u=0, i", 10_000, false},
		"the client is too slow for two": {"u=3", 110_000, true},
	} {
		for _, path := range []string{"/800000", "/h/"} {
			runInSynctest(t, func(t *testing.T, n *network) {
				handler := func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(bodyOfSize(size)) }
				limits := gate.Limits{StallTimeout: time.Second, MinRate: tt.minRate}
				e := start(t, setup{network: n, limits: limits, handler: handler})
				newRawConn(t, e.dial()).sendWithPriority(path, "u=3").response() // fills the cache
				c := newRawConn(t, e.dial(withSmallConnectionWindow))
				first := c.sendWithPriority(path, tt.priority)
				first.readHeader()
				second := c.sendWithPriority(path, "u=3")
				secondErr := make(chan error, 1)
				go func() {
					_, err := io.Copy(io.Discard, second.in)
					secondErr <- err
				}()
				var err error
				for err == nil {
					time.Sleep(25 * time.Millisecond)
					_, err = io.CopyN(io.Discard, first.in, 4000)
				}
				if err != io.EOF {
					t.Errorf("%s, %s: the first response ended with %v, want it complete", name, path, err)
				}
				if err := <-secondErr; (err != nil) != tt.wantReset {
					t.Errorf("%s, %s: the second response ended with %v, want reset %v", name, path, err, tt.wantReset)
				}
			})
		}
	}
}

// A response that the client has paused gets its share too, but keep-alives are too little to hold it.
func TestPausedResponseIsResetWhenItsConnectionIsQuiet(t *testing.T) {
	const stall = 2 * time.Second
	runInSynctest(t, func(t *testing.T, n *network) {
		handler := func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(bodyOfSize(100_000)) }
		e := start(t, setup{network: n, limits: gate.Limits{StallTimeout: stall}, handler: handler})
		c := newRawConn(t, e.dial(func(q *quic.Config) {
			q.InitialStreamReceiveWindow, q.MaxStreamReceiveWindow = 16<<10, 16<<10
			q.KeepAlivePeriod = time.Second
		}))
		paused := c.sendWithPriority("/h/", "u=3, i")
		for range 6 {
			c.sendWithPriority("/h/", "u=3, i").response()
			time.Sleep(stall / 2)
		}
		stalled := &e.gate.Stats().Stalled
		if got := stalled.Load(); got != 0 {
			t.Errorf("%d responses stalled on a busy connection, want none", got)
		}
		time.Sleep(2 * stall)
		_, err := io.Copy(io.Discard, paused.in)
		if err == nil || stalled.Load() != 1 {
			t.Errorf("the response ended with %v and %d stalled, want a reset and 1", err, stalled.Load())
		}
	})
}

// withSmallConnectionWindow makes a connection's streams compete.
func withSmallConnectionWindow(q *quic.Config) {
	q.InitialConnectionReceiveWindow, q.MaxConnectionReceiveWindow = 16<<10, 16<<10
	q.InitialStreamReceiveWindow, q.MaxStreamReceiveWindow = 1<<20, 1<<20
}

func (c *rawConn) sendWithPriority(path, priority string) *stream {
	return c.sendRequest(headersFrame(getFields(path, message.Field{Name: "priority", Value: priority})...))
}
