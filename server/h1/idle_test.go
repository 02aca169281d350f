package h1

import (
	"bufio"
	"crypto/tls"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/server/gate"
	"edgecdn/server/wiretest"
)

// A request that waits is not idle, however long it takes.
func TestIdleConnectionsMakeWay(t *testing.T) {
	runInSynctest(t, func(t *testing.T, secure bool) {
		slow := func(http.ResponseWriter, *http.Request) { time.Sleep(4 * gate.CrowdedIdleTimeout) }
		e := start(t, setup{inMemory: true, useTLS: secure, limits: gate.Limits{Connections: 4}, handler: slow})
		wiretest.Crowd(t, e.gate)
		c := e.dial()
		c.get("/")
		idleSince := time.Now()
		c.wantClosed()
		if idle := time.Since(idleSince); idle != gate.CrowdedIdleTimeout {
			t.Errorf("closed after %v, want %v", idle, gate.CrowdedIdleTimeout)
		}
		if crowded, ordinary := e.stats.IdleCrowded.Load(), e.stats.IdleTimeouts.Load(); crowded != 1 || ordinary != 0 {
			t.Errorf("%d early and %d ordinary timeouts are counted, want 1 and 0", crowded, ordinary)
		}
	})
}

// Each close can cost a POST, so a connection stays until its room is needed.
func TestCrowdedNodeWithRoomKeepsIdleConnections(t *testing.T) {
	const ordinary = 40 * time.Second
	for name, tt := range map[string]struct {
		fullAfter, closedAfter time.Duration
		early                  uint64
	}{
		"the room remains": {time.Hour, ordinary, 0},
		"the node fills":   {2*gate.CrowdedIdleTimeout + time.Second, 3 * gate.CrowdedIdleTimeout, 1},
	} {
		runInSynctest(t, func(t *testing.T, secure bool) {
			e := start(t, setup{inMemory: true, useTLS: secure, limits: gate.Limits{Connections: 100, IdleTimeout: ordinary}})
			for range 90 {
				e.gate.Connections.Admit()
			}
			c := e.dial()
			c.get("/")
			idleSince := time.Now()
			defer time.AfterFunc(tt.fullAfter, func() { wiretest.Crowd(t, e.gate) }).Stop()
			c.wantClosed()
			if idle := time.Since(idleSince); idle != tt.closedAfter {
				t.Errorf("%s: closed after %v, want %v", name, idle, tt.closedAfter)
			}
			early, late := e.stats.IdleCrowded.Load(), e.stats.IdleTimeouts.Load()
			if early != tt.early || late != 1-tt.early {
				t.Errorf("%s: %d early and %d ordinary timeouts, want %d and %d", name, early, late, tt.early, 1-tt.early)
			}
		})
	}
}

// A client cannot repeat a POST that meets the close of its connection.
func TestCrowdedNodeKeepsAClientThatPausesForFiveSeconds(t *testing.T) {
	const pause, roundTrip = 5 * time.Second, 400 * time.Millisecond
	runInSynctest(t, func(t *testing.T, secure bool) {
		e := start(t, setup{inMemory: true, useTLS: secure, limits: gate.Limits{Connections: 4}})
		wiretest.Crowd(t, e.gate)
		c := e.dial()
		// A request soon after another one does not move the deadline.
		for gap := time.Duration(0); gap <= time.Second; gap += 100 * time.Millisecond {
			c.get("/")
			time.Sleep(gap)
			c.get("/")
			time.Sleep(pause + roundTrip)
		}
		if closed := e.stats.IdleCrowded.Load(); closed != 0 {
			t.Errorf("%d connections were closed early, want none", closed)
		}
	})
}

func TestCrowdedNodeWaitsForDelivery(t *testing.T) {
	const pause, ordinary = 4*gate.CrowdedIdleTimeout + 2*time.Second, 40 * time.Second
	for name, tt := range map[string]struct {
		then func(*testServer, *wiretest.Undelivered)
		want time.Duration
	}{
		"delivered":       {func(_ *testServer, c *wiretest.Undelivered) { c.Deliver() }, 5 * gate.CrowdedIdleTimeout},
		"drained":         {func(e *testServer, _ *wiretest.Undelivered) { e.gate.Connections.Drain(false) }, pause},
		"never delivered": {func(*testServer, *wiretest.Undelivered) {}, ordinary},
	} {
		synctest.Test(t, func(t *testing.T) {
			e := start(t, setup{inMemory: true, useTLS: true, limits: gate.Limits{Connections: 4, IdleTimeout: ordinary}})
			wiretest.Crowd(t, e.gate)
			ours, theirs := wiretest.Pair()
			server := wiretest.NewUndelivered(t, theirs)
			e.goroutines.Go(func() { e.serve(server) })
			secure := tls.Client(ours, &tls.Config{RootCAs: e.roots, ServerName: "a.test"})
			defer secure.Close()
			c := &client{secure, t, bufio.NewReader(secure)}
			c.get("/")
			idleSince := time.Now()
			time.AfterFunc(pause, func() { tt.then(e, server) })
			c.wantClosed()
			if idle := time.Since(idleSince); idle != tt.want {
				t.Errorf("%s: closed after %v, want %v", name, idle, tt.want)
			}
		})
	}
}
