package h2

// first_request_test.go tests a drain that begins between a connection's start and its first request.

import (
	"context"
	"net"
	"net/http"
	"net/http/httptrace"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"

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
	runInSynctest(t, setup{}, func(t *testing.T, e *testServer) {
		c := e.h2cClient()
		c.baseURL = "http://a.test"
		c.Transport.(*http.Transport).DialContext = func(context.Context, string, string) (net.Conn, error) {
			return e.dialWithoutPreface(t).nc, nil
		}
		restart := func(httptrace.GotConnInfo) {
			synctest.Wait()
			e.gate.Connections.DrainForRestart()
			time.Sleep(time.Second) // as if the client had been preempted
		}
		ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{GotConn: restart})
		resp, _ := c.do(t, c.request(t, http.MethodPost, "/", nil).WithContext(ctx))
		if resp.StatusCode != http.StatusOK {
			t.Errorf("got %s, want 200", resp.Status)
		}
	})
}
