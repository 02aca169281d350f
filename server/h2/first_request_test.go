package h2

// first_request_test.go tests a drain that begins between a connection's start and its first request.

import (
	"io"
	"net/http"
	"net/http/httptrace"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"

	"edgecdn/request/message"
	"edgecdn/server/gate"
)

func isFirstGoAway(f *http2.GoAwayFrame) bool { return f.LastStreamID == streamIDMax }

func TestDrainSendsGoAwayWithTheFirstResponse(t *testing.T) {
	for name, drain := range map[string]func(*gate.Connections){
		"drain":   func(c *gate.Connections) { c.Drain(false) },
		"restart": (*gate.Connections).DrainForRestart,
	} {
		t.Run(name, func(t *testing.T) {
			runInSynctest(t, setup{}, func(t *testing.T, e *testServer) {
				w := e.dial(t)
				synctest.Wait()
				drain(e.gate.Connections)
				time.Sleep(gate.FirstRequestGrace - time.Millisecond)
				sent := time.Now()
				w.get(1, "/")
				readUntil(w, isFirstGoAway)
				readUntil(w, func(f *http2.DataFrame) bool { return f.StreamID == 1 && f.StreamEnded() })
				if took := time.Since(sent); took != 0 {
					t.Errorf("GOAWAY and the response came after %v, want both at once", took)
				}
			})
		})
	}
}

func TestDrainLimitsItsWaitForAFirstRequest(t *testing.T) {
	for name, tc := range map[string]struct {
		age, wait time.Duration
		stop      bool
	}{
		"a new connection gets the rest of its time": {age: time.Second, wait: gate.FirstRequestGrace - time.Second},
		"an old connection gets none":                {age: gate.FirstRequestGrace + time.Second},
		"a stop does not wait":                       {age: time.Second, stop: true},
	} {
		t.Run(name, func(t *testing.T) {
			runInSynctest(t, setup{}, func(t *testing.T, e *testServer) {
				w := e.dial(t)
				time.Sleep(tc.age)
				began := time.Now()
				e.gate.Connections.Drain(false)
				synctest.Wait()
				e.gate.Connections.Drain(tc.stop)
				readUntil(w, isFirstGoAway)
				if took := time.Since(began); took != tc.wait {
					t.Errorf("GOAWAY came after %v, want %v", took, tc.wait)
				}
			})
		})
	}
}

// net/http does not retry a request whose new connection closes before the request is written.
func TestRestartBeforeAClientWritesItsFirstRequest(t *testing.T) {
	e := start(t, setup{})
	c := e.tlsClient()
	restart := sync.OnceFunc(func() {
		for e.gate.Stats().ConnectionsOpen[message.HTTP2-1].Load() == 0 {
			time.Sleep(time.Millisecond)
		}
		e.gate.Connections.DrainForRestart()
		time.Sleep(200 * time.Millisecond) // as if the client had been preempted
	})
	r := c.request(t, http.MethodPost, "/", nil)
	ctx := httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { restart() }})
	resp, err := c.Do(r.WithContext(ctx))
	if err != nil {
		t.Fatalf("%v, want a response", err)
	}
	defer resp.Body.Close()
	if _, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != http.StatusOK {
		t.Errorf("got %s and %v, want a complete 200", resp.Status, err)
	}
}
