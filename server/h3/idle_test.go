package h3

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/server/gate"
	"edgecdn/server/wiretest"
)

// The connection is older than the crowd. A request that waits is not idle, however long it takes.
func TestIdleConnectionsMakeWay(t *testing.T) {
	const stall = 15 * time.Second
	for name, tt := range map[string]struct {
		drain       bool
		closedAfter time.Duration
	}{
		"the client has time to read": {false, stall},
		"a drain does not wait":       {true, gate.CrowdedIdleTimeout + lingerTime},
	} {
		runInSynctest(t, func(t *testing.T, n *network) {
			slow := func(http.ResponseWriter, *http.Request) { time.Sleep(gate.CrowdedIdleTimeout + time.Second) }
			e := start(t, setup{network: n, limits: gate.Limits{Connections: 4, StallTimeout: stall}, handler: slow})
			c := newRawConn(t, e.dial())
			c.wantAlive()
			wiretest.Crowd(t, e.gate)
			c.wantAlive()
			c.wantAlive()
			idleSince := time.Now()
			c.readGoaway()
			if idle := time.Since(idleSince).Round(time.Second / 2); idle != gate.CrowdedIdleTimeout {
				t.Errorf("%s: GOAWAY after %v, want %v", name, idle, gate.CrowdedIdleTimeout)
			}
			if tt.drain {
				synctest.Wait()
				e.gate.Connections.Drain(false)
			}
			c.wantClosed(codeNoError)
			if idle := time.Since(idleSince).Round(time.Second / 2); idle != tt.closedAfter {
				t.Errorf("%s: closed after %v, want %v", name, idle, tt.closedAfter)
			}
			crowded, ordinary := e.stats.IdleCrowded.Load(), e.stats.IdleClosed.Load()
			if crowded != 1 || ordinary != 0 {
				t.Errorf("%s: %d early and %d ordinary timeouts are counted, want 1 and 0", name, crowded, ordinary)
			}
		})
	}
}
