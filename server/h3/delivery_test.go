package h3

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/server/gate"
)

// A client loses its signal just before its response is written, and the engine drains meanwhile.
func TestDrainWaitsForTheEndOfAResponse(t *testing.T) {
	for name, drainFirst := range map[string]bool{"written during the drain": true, "written before the drain": false} {
		t.Run(name, func(t *testing.T) {
			runInSynctest(t, func(t *testing.T, n *network) {
				proceed := make(chan struct{})
				e := start(t, setup{network: n, handler: func(w http.ResponseWriter, _ *http.Request) {
					<-proceed
					_, _ = io.WriteString(w, "order confirmed")
				}})
				c := newRawConn(t, e.dial())
				s := c.open()
				s.write(headersFrame(getFields("/h/")...))
				s.close()
				if time.Sleep(time.Second); drainFirst {
					e.gate.Connections.Drain(false)
					time.Sleep(time.Second)
				}
				n.down.Store(true)
				close(proceed)
				time.Sleep(time.Second)
				e.gate.Connections.Drain(false)
				time.Sleep(3 * lingerTime)
				n.down.Store(false)
				if resp := s.response(); resp.body != "order confirmed" {
					t.Errorf("got %+v, want the whole response", resp)
				}
				c.wantClosed(codeNoError)
			})
		})
	}
}

func TestDrainDoesNotWaitLongForASilentClient(t *testing.T) {
	const stall = 10 * time.Second
	for name, tc := range map[string]struct {
		silentAfter, closedWithin time.Duration
	}{
		"it has acknowledged its response": {time.Second, lingerTime + goawayGrace},
		"it never acknowledges it":         {10 * time.Millisecond, stall + 2*lingerTime},
	} {
		t.Run(name, func(t *testing.T) {
			runInSynctest(t, func(t *testing.T, n *network) {
				e := start(t, setup{network: n, limits: gate.Limits{StallTimeout: stall}, handler: func(w http.ResponseWriter, _ *http.Request) {
					time.Sleep(100 * time.Millisecond)
					_, _ = io.WriteString(w, strings.Repeat("x", 500))
				}})
				s := newRawConn(t, e.dial()).open()
				s.write(headersFrame(getFields("/h/")...))
				s.close()
				time.Sleep(tc.silentAfter)
				n.down.Store(true)
				e.gate.Connections.Drain(false)
				synctest.Sleep(tc.closedWithin + time.Millisecond)
				e.gate.Connections.Each(func(gate.Conn) { t.Errorf("a connection is open after %v, want none", tc.closedWithin) })
			})
		})
	}
}
