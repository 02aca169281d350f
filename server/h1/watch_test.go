package h1

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/server/wiretest"
)

const getRoot = "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n"

// The timer of an earlier request may still run, expire at this moment, or have expired.
func TestDisconnectIsNoticedInTimeAfterAnEarlierRequest(t *testing.T) {
	const delay = disconnectWatchDelay
	for _, pause := range []time.Duration{0, delay / 2, delay, 2 * delay} {
		synctest.Test(t, func(t *testing.T) {
			e := start(t, setup{inMemory: true, handler: func(_ http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/wait" {
					<-r.Context().Done()
				}
			}})
			c := e.dial()
			c.send(getRoot)
			c.read("GET")
			<-time.After(pause)
			c.send("GET /wait HTTP/1.1\r\nHost: a.test\r\n\r\n")
			synctest.Wait()
			_ = c.Close()
			<-time.After(delay)
			synctest.Wait()
			gone := e.stats.ClientsGone.Load()
			if running := e.gate.Inflight(); gone != 1 || running != 0 {
				t.Errorf("after a pause of %v: %d clients gone and %d handlers, want 1 and 0", pause, gone, running)
			}
		})
	}
}

// The end of the input may mean that the client has only closed its sending side.
func TestTimerOfAnEarlierRequestCancelsNoQuickOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const handlerTime = disconnectWatchDelayMin / 2
		e := start(t, setup{inMemory: true, handler: func(_ http.ResponseWriter, r *http.Request) {
			select {
			case <-time.After(handlerTime):
			case <-r.Context().Done():
				t.Errorf("the request was cancelled within %v, want it to finish", handlerTime)
			}
		}})
		c := e.dial()
		began := time.Now()
		c.send(getRoot)
		c.read("GET")
		<-time.After(disconnectWatchDelay - time.Since(began) - handlerTime/2)
		c.send(getRoot)
		synctest.Wait()
		_ = c.Close()
		<-time.After(disconnectWatchDelay)
	})
}

// The timer expires at every stage of a request, and while the connection is idle.
func TestWatchDoesNotDisturbLaterRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const step = disconnectWatchDelay / 5
		e := start(t, setup{inMemory: true, handler: func(w http.ResponseWriter, r *http.Request) {
			select {
			case <-time.After(step):
			case <-r.Context().Done():
				w.WriteHeader(http.StatusInternalServerError)
			}
		}})
		c := e.dial()
		for i := range 64 {
			c.send(getRoot)
			if status := c.read("GET").StatusCode; status != http.StatusOK {
				t.Fatalf("request %d: got %d, want 200", i, status)
			}
			<-time.After(time.Duration(i/4) * step / 3)
		}
	})
}

func TestClosedConnectionLeavesNoTimer(t *testing.T) {
	e := start(t, setup{inMemory: true})
	ours, theirs := wiretest.Pair()
	defer ours.Close()
	c := newConn(e.Engine, theirs, nil)
	w := &disconnectWatcher{c: c}
	w.start()
	w.stop()
	c.close()
	if c.watchTimer.Stop() {
		t.Error("the timer still runs, want it stopped")
	}
}
