package h1

// soak_test.go runs abusive clients against the engine, alongside a well-behaved one.

import (
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"edgecdn/cache/store"
	"edgecdn/internal/testlevel"
	"edgecdn/server/gate"
)

// TestSoakFloods runs for the duration in EDGE_SOAK. It holds idle connections open while other clients
// send slow headers, slow bodies, garbage and floods of connections and pipelined requests, or stop
// reading. Memory must stay bounded, and a well-behaved client must be served.
func TestSoakFloods(t *testing.T) {
	length := testlevel.SoakTime(t)
	limits := gate.Limits{HeaderTimeout: 2 * time.Second, StallTimeout: 2 * time.Second, IdleTimeout: time.Hour}
	limits.ConnectionRequests = 1_000_000_000 // the good client keeps one connection throughout
	e := startCached(t, setup{limits: limits}, store.Config{}, sizedOrigin)
	good := e.dial()
	e.warm(good, "/1000")
	e.warm(good, "/1000000")
	before := soakMemory()
	var idle []net.Conn
	for range 5000 {
		c, err := net.Dial("tcp", e.address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		_, _ = io.WriteString(c, "GET /1000 HTTP/1.1\r\nHost: a.test\r\n\r\n")
		idle = append(idle, c)
	}
	stop := make(chan struct{})
	var floods sync.WaitGroup
	for _, flood := range []func(c net.Conn, tick <-chan time.Time){
		func(c net.Conn, tick <-chan time.Time) { sendSlowly(c, tick, "GET / HTTP/1.1\r\nA: ", "x") },
		func(c net.Conn, tick <-chan time.Time) {
			sendSlowly(c, tick, "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 100000\r\n\r\n", "x")
		},
		func(c net.Conn, tick <-chan time.Time) {
			sendSlowly(c, tick, "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n", "1\r\nx\r\n")
		},
		func(c net.Conn, tick <-chan time.Time) {
			sendSlowly(c, tick, strings.Repeat("GET /1000000 HTTP/1.1\r\nHost: a.test\r\n\r\n", 50), "")
		},
		func(c net.Conn, _ <-chan time.Time) { _, _ = io.WriteString(c, "\x00garbage\r\n\r\n") },
		func(c net.Conn, _ <-chan time.Time) {
			_, _ = io.WriteString(c, strings.Repeat("GET /1000 HTTP/1.1\r\nHost: a.test\r\n\r\n", 200))
			_, _ = io.CopyN(io.Discard, c, 10_000)
		},
	} {
		for range 40 {
			floods.Go(func() { e.flood(stop, flood) })
		}
	}
	served := 0
	for deadline := time.Now().Add(length); time.Now().Before(deadline); served++ {
		_ = good.SetDeadline(time.Now().Add(testTimeout))
		if a := good.get("/1000"); a.StatusCode != 200 || a.err != nil {
			t.Fatalf("after %d answers: %v, %v", served, a.Status, a.err)
		}
	}
	used := soakMemory() - before
	close(stop)
	floods.Wait()
	t.Logf("%d answers beside the floods, %d KiB for 5000 idle connections and 240 that flood, both sides", served, used>>10)
	if used > 100<<20 {
		t.Errorf("%d bytes of memory", used)
	}
	for i, c := range idle { // the idle connections must still be open
		_ = c.SetDeadline(time.Now().Add(testTimeout))
		if _, err := io.WriteString(c, "GET /1000 HTTP/1.1\r\nHost: a.test\r\n\r\n"); err != nil {
			t.Fatalf("idle connection %d: %v", i, err)
		}
	}
	for name, n := range map[string]uint64{"header timeouts": e.stats.HeaderTimeouts.Load(), "too slow": e.stats.TooSlow.Load(), "malformed": e.gate.Stats().Malformed.Load()} {
		if n == 0 {
			t.Errorf("no %s: the floods did nothing", name)
		}
	}
}

func soakMemory() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapInuse + m.StackInuse)
}

// flood calls do on one new connection after another, until stop is closed.
func (e *testServer) flood(stop <-chan struct{}, do func(net.Conn, <-chan time.Time)) {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-stop:
			return
		case <-tick.C:
		}
		c, err := net.Dial("tcp", e.address)
		if err != nil {
			e.t.Error(err)
			return
		}
		_ = c.SetDeadline(time.Now().Add(10 * time.Second))
		do(c, tick.C)
		_ = c.Close()
	}
}

// sendSlowly sends first, and then piece on each tick, for 100 ticks or until a write fails.
func sendSlowly(c net.Conn, tick <-chan time.Time, first, piece string) {
	_, err := io.WriteString(c, first)
	for range 100 {
		<-tick
		if err == nil && piece != "" {
			_, err = fmt.Fprint(c, piece)
		}
		if err != nil {
			return
		}
	}
}
