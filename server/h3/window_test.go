package h3

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/machine"
	"edgecdn/request/message"
)

// firstWindowBytes is the window with which quic-go starts a stream.
const firstWindowBytes = 512 << 10

// beginUpload opens a POST of unknown length on a connection of its own, and waits until its handler runs.
func (e *testServer) beginUpload(fields ...message.Field) *stream {
	s := newRawConn(e.t, e.dial()).open()
	_ = s.SetDeadline(time.Time{})
	s.write(headersFrame(requestFields("POST", "/h/", fields...)...))
	synctest.Sleep(2 * windowPollInterval)
	return s
}

// send writes each text as a DATA frame, in packets of its own.
func (s *stream) send(texts ...string) {
	for _, text := range texts {
		s.write(dataFrame(text))
		time.Sleep(5 * time.Millisecond)
	}
	synctest.Sleep(time.Second)
}

func repeated(count, bytes int) []string {
	return strings.Fields(strings.Repeat(strings.Repeat("a", bytes)+" ", count))
}

// answerWithHash waits for proceed, and responds with the body's hash.
func answerWithHash(proceed <-chan struct{}) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-proceed:
		case <-r.Context().Done():
			return
		}
		hash := sha256.New()
		if _, err := io.Copy(hash, r.Body); err == nil {
			_, _ = fmt.Fprintf(w, "%x", hash.Sum(nil))
		}
	}
}

func liveHeapBytes() int64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// This also fails if an update of quic-go changes how a stream buffers. See docs/internals/changes.md.
func TestUnreadBodyCountsWithItsMemory(t *testing.T) {
	for name, messages := range map[string][]string{
		"full packets":   repeated(1, 500_000),
		"short messages": repeated(1000, 130),
		"tiny messages":  repeated(4000, 30),
	} {
		t.Run(name, func(t *testing.T) {
			runInSynctest(t, func(t *testing.T, n *network) {
				proceed := make(chan struct{})
				e := start(t, setup{network: n, handler: answerWithHash(proceed)})
				s := e.beginUpload()
				idle, idleHeap := e.gate.RequestBytes(), liveHeapBytes()
				s.send(messages...)
				counted := (e.gate.RequestBytes() - idle) * 2 / 3 // the gate adds a half
				if taken := liveHeapBytes() - idleHeap; counted < taken*2/3 || counted > taken*3/2 {
					t.Errorf("the unread body counts as %d bytes, want about the %d that it takes", counted, taken)
				}

				close(proceed)
				synctest.Sleep(time.Second)
				if got := e.gate.RequestBytes(); got != idle {
					t.Errorf("the request counts as %d bytes once its window is empty, want %d", got, idle)
				}
				if kept := liveHeapBytes() - idleHeap; kept > counted/2 {
					t.Errorf("the stream keeps %d of %d bytes once its window is empty, want most of them freed", kept, counted)
				}
				if e.windows.isPolling() {
					t.Error("an idle stream is polled, want it to cost nothing")
				}
				s.close()
				if got, want := s.response().body, fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(messages, "")))); got != want {
					t.Errorf("got the hash %q, want %q", got, want)
				}
			})
		})
	}
}

func (p *windowPoller) isPolling() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isRunning
}

func TestBodyThatOutgrowsItsShareIsReset(t *testing.T) {
	const streams = 20 // together they count for about 20 MiB
	grpc := []message.Field{{Name: "content-type", Value: "application/grpc"}, {Name: "te", Value: "trailers"}}
	waits := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	for name, tt := range map[string]struct {
		fields  []message.Field
		handler http.HandlerFunc
	}{
		"an upload":                    {[]message.Field{{Name: "content-length", Value: "520000"}}, waits},
		"a body of unknown length":     {nil, waits},
		"a gRPC call":                  {grpc, waits},
		"a handler that stops reading": {nil, func(w http.ResponseWriter, r *http.Request) { _, _ = r.Body.Read(make([]byte, 1)); waits(w, r) }},
		"a handler that reads slowly": {nil, func(_ http.ResponseWriter, r *http.Request) {
			for err := error(nil); err == nil; time.Sleep(windowPollInterval / 2) {
				_, err = r.Body.Read(make([]byte, 100))
			}
		}},
		"a call whose client does not read": {grpc, func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write(make([]byte, 2*firstWindowBytes))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			runInSynctest(t, func(t *testing.T, n *network) {
				e := start(t, setup{network: n, handler: tt.handler})
				e.gate.SetMemoryHeadroom(machine.Headroom{Bytes: 14 << 20})
				var open []*stream
				for range streams {
					open = append(open, e.beginUpload(tt.fields...))
				}
				for _, s := range open {
					s.write(dataFrame(strings.Repeat("a", firstWindowBytes-1000)))
					synctest.Sleep(2 * windowPollInterval)
				}
				synctest.Sleep(time.Second)

				ended := 0
				for i, s := range open {
					if s.Context().Err() == nil {
						continue
					}
					ended++
					s.wantStopped(codeExcessiveLoad)
					s.wantReset(codeExcessiveLoad)
					if i < streams/2 {
						t.Errorf("request %d was ended, want the first half to fit", i)
					}
				}
				counted, running := e.gate.Stats().WindowsEnded.Load(), e.gate.Inflight()
				if ended == 0 || counted != uint64(ended) || running != int64(streams-ended) {
					t.Errorf("%d of %d requests were reset, %d were counted and %d run, want some ended", ended, streams, counted, running)
				}
				e.stop()
				if got := e.gate.RequestBytes(); got != 0 {
					t.Errorf("ended requests count as %d bytes, want 0", got)
				}
			})
		})
	}
}

func TestUploadThatHasFittedMayEnlargeItsWindow(t *testing.T) {
	const length = 1 << 20 // the largest window of this server
	runInSynctest(t, func(t *testing.T, n *network) {
		proceed := make(chan struct{})
		e := start(t, setup{network: n, handler: func(_ http.ResponseWriter, r *http.Request) {
			<-proceed
			_, _ = io.CopyN(io.Discard, r.Body, 8*length) // quickly, so that quic-go enlarges the window
			<-r.Context().Done()
		}})
		s := e.beginUpload(message.Field{Name: "content-length", Value: fmt.Sprint(20 * length)})
		go s.write(dataFrame(strings.Repeat("a", 20*length)))
		synctest.Sleep(time.Second)
		first, firstHeap := e.gate.RequestBytes(), liveHeapBytes()
		close(proceed)
		synctest.Sleep(time.Second)
		if grown := liveHeapBytes() - firstHeap; grown < firstWindowBytes/2 || e.gate.RequestBytes() != first {
			t.Errorf("the heap grew by %d bytes and the count from %d to %d, want only the heap to grow", grown, first, e.gate.RequestBytes())
		}
	})
}

// Timers and transports refer to a request for some seconds after its end, and a client need not confirm a reset.
func TestEndedRequestHoldsNoUnreadBody(t *testing.T) {
	runInSynctest(t, func(t *testing.T, n *network) {
		proceed := make(chan struct{})
		var body io.Reader
		e := start(t, setup{network: n, handler: func(_ http.ResponseWriter, r *http.Request) {
			body = r.Body
			<-proceed
		}})
		e.beginUpload().send(repeated(1, 500_000)...)
		n.down.Store(true)
		full := liveHeapBytes()
		close(proceed)
		synctest.Sleep(time.Second)
		if freed := full - liveHeapBytes(); freed < 400_000 {
			t.Errorf("the request's end freed %d bytes, want its body of 500,000", freed)
		}
		if n, err := body.Read(make([]byte, 4*bufferBytes)); err == nil || err == io.EOF {
			t.Errorf("a late read got %d bytes and %v, want an error", n, err)
		}
	})
}
