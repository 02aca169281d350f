package h3

import (
	"net/http"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"edgecdn/server/gate"
	"edgecdn/server/wiretest"
)

// These tests run in a synctest bubble.

// The connection is older than the crowd. A request that waits is not idle, however long it takes.
// GOAWAY comes only with the close, because Chromium would keep the connection and open another.
func TestIdleConnectionsMakeWay(t *testing.T) {
	const ordinary = 18 * time.Second
	for name, tt := range map[string]struct {
		stall, want time.Duration
		early       uint64
	}{
		"the client has time to read": {15 * time.Second, 15 * time.Second, 1},
		"a short stall_timeout":       {time.Second, gate.CrowdedIdleTimeout, 1},
		"a long stall_timeout":        {time.Minute, ordinary, 0},
	} {
		runInSynctest(t, func(t *testing.T, n *network) {
			slow := func(http.ResponseWriter, *http.Request) { time.Sleep(tt.want + time.Second) }
			limits := gate.Limits{Connections: 4, StallTimeout: tt.stall, IdleTimeout: ordinary}
			e := start(t, setup{network: n, limits: limits, handler: slow})
			c := newRawConn(t, e.dial(func(q *quic.Config) { q.KeepAlivePeriod = time.Second }))
			c.wantAlive()
			wiretest.Crowd(t, e.gate)
			c.wantAlive()
			c.wantAlive()
			idleSince := time.Now()
			c.readGoaway()
			if idle := time.Since(idleSince).Round(time.Second / 2); idle != tt.want {
				t.Errorf("%s: GOAWAY after %v, want %v", name, idle, tt.want)
			}
			c.wantClosed(codeNoError)
			if idle := time.Since(idleSince); idle > tt.want+lingerTime {
				t.Errorf("%s: closed after %v, want at most %v", name, idle, tt.want+lingerTime)
			}
			early, late := e.stats.IdleCrowded.Load(), e.stats.IdleClosed.Load()
			if early != tt.early || late != 1-tt.early {
				t.Errorf("%s: %d early and %d ordinary timeouts, want %d and %d", name, early, late, tt.early, 1-tt.early)
			}
		})
	}
}
