package access

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
)

// One network fills the queue. Another client is still queued, and is served second.
func TestClientsTakeTurnsAtHashing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q hashQueue // its only slot is in use
		ctx, cancel := context.WithCancel(t.Context())
		served := make(chan string, 2)
		request := func(client string) {
			go func() {
				if q.acquire(ctx, netip.MustParseAddr(client)) {
					served <- client
				}
			}()
			synctest.Wait()
		}
		for i := range passwordQueueMax + 10 {
			request(fmt.Sprint("2001:db8::", i+1))
		}
		request("192.0.2.1")
		if q.waitingCount != passwordQueueMax {
			t.Errorf("%d requests wait", q.waitingCount)
		}
		for _, want := range []string{"2001:db8::1", "192.0.2.1", "2001:db8::2"} {
			q.release()
			if got := <-served; got != want {
				t.Errorf("served %s, want %s", got, want)
			}
		}
		cancel()
		synctest.Wait()
		if q.release(); q.freeSlots != 1 || q.waitingCount != 0 || len(q.clients) != 0 {
			t.Errorf("at the end: %d free slots, %d requests, %d clients", q.freeSlots, q.waitingCount, len(q.clients))
		}
	})
}
