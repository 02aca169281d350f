package h3

// first_request_test.go tests a drain that begins between a connection's start and its first request.
// Each test runs in a synctest bubble.

import (
	"io"
	"net/http"
	"testing"
	"time"

	"edgecdn/server/gate"
)

// travelTimeMax is more than the simulated network needs for a handshake or a request.
const travelTimeMax = 100 * time.Millisecond

func TestDrainSendsGoawayWithTheFirstResponse(t *testing.T) {
	for name, drain := range map[string]func(*gate.Connections){
		"drain":   func(c *gate.Connections) { c.Drain(false) },
		"restart": (*gate.Connections).DrainForRestart,
	} {
		t.Run(name, func(t *testing.T) {
			runInSynctest(t, func(t *testing.T, n *network) {
				e := start(t, setup{network: n, handler: func(w http.ResponseWriter, _ *http.Request) {
					_, _ = io.WriteString(w, "served")
				}})
				c := newRawConn(t, e.dial())
				time.Sleep(travelTimeMax)
				drain(e.gate.Connections)
				time.Sleep(time.Second)
				sent := time.Now()
				c.wantAlive()
				c.readGoaway()
				if took := time.Since(sent); took > travelTimeMax {
					t.Errorf("GOAWAY came %v after the request, want it with the response", took)
				}
				c.wantClosed(codeNoError)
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
			runInSynctest(t, func(t *testing.T, n *network) {
				e := start(t, setup{network: n})
				c := newRawConn(t, e.dial())
				time.Sleep(tc.age)
				began := time.Now()
				e.gate.Connections.Drain(false)
				e.gate.Connections.Drain(tc.stop)
				c.readGoaway()
				if took := time.Since(began); (took - tc.wait).Abs() > travelTimeMax {
					t.Errorf("GOAWAY came after %v, want about %v", took, tc.wait)
				}
			})
		})
	}
}
