package h3

import (
	"bytes"
	"crypto/tls"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/testutils/simnet"

	"edgecdn/internal/machine"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// wiretap records the packets to a server, and holds back the server's own, so that no handshake can complete.
type wiretap struct {
	server         net.Addr
	mu             sync.Mutex
	recorded, held []simnet.Packet
}

// intercept reports whether the packet is held back.
func (w *wiretap) intercept(p simnet.Packet) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	p.Data = bytes.Clone(p.Data)
	if p.To.String() == w.server.String() {
		w.recorded = append(w.recorded, p)
		return false
	}
	w.held = append(w.held, p)
	return true
}

func (w *wiretap) packets() (recorded, held []simnet.Packet) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.recorded, w.held
}

// earlyVisit is a resumed connection whose handshake is held up until release.
type earlyVisit struct {
	*rawConn
	server  *testServer
	tap     *wiretap
	handled *atomic.Int64 // counts the requests under /h/
	workers *atomic.Int64 // see setup.workers
}

// beginEarlyVisit starts a server, caches the paths on a first connection, and resumes that session.
func beginEarlyVisit(t *testing.T, n *network, routes []route.Path, cached ...string) *earlyVisit {
	t.Helper()
	handled, workers := new(atomic.Int64), new(atomic.Int64)
	count := func(http.ResponseWriter, *http.Request) { handled.Add(1) }
	e := start(t, setup{network: n, allow0RTT: true, routes: routes, handler: count, workers: workers})
	config := e.tls()
	sessions := newSessionCache()
	config.ClientSessionCache = sessions
	first, err := e.dialSimulated(t.Context(), "", config, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range cached {
		newRawConn(t, first).sendRequest(headersFrame(getFields(path)...)).response()
	}
	wait(t, sessions.sessionStored)
	_ = first.CloseWithError(codeNoError, "")
	synctest.Sleep(time.Second)

	tap := &wiretap{server: e.address}
	n.tap.Store(tap)
	udp, closeUDP := n.open(t)
	transport := &quic.Transport{Conn: udp}
	t.Cleanup(func() {
		_ = transport.Close()
		closeUDP()
	})
	q, err := transport.DialEarly(t.Context(), e.address, config, nil)
	if err != nil {
		t.Fatal(err)
	}
	return &earlyVisit{rawConn: newRawConn(t, q), server: e, tap: tap, handled: handled, workers: workers}
}

// release lets the handshake complete.
func (v *earlyVisit) release() {
	v.server.network.tap.Store(nil)
	_, held := v.tap.packets()
	for _, p := range held {
		_ = v.server.network.SendPacket(p)
	}
}

// replay sends the recorded packets to the server again, and holds back its responses.
func (v *earlyVisit) replay(recorded []simnet.Packet) {
	n := v.server.network
	n.tap.Store(&wiretap{server: v.server.address})
	for _, p := range recorded {
		p.Data = bytes.Clone(p.Data)
		_ = n.SendPacket(p)
	}
}

func (v *earlyVisit) get(path string, more ...message.Field) *stream {
	return v.sendRequest(headersFrame(getFields(path, more...)...))
}

// wantCounts lets all packets arrive, and checks the server's counters.
func (v *earlyVisit) wantCounts(hits, waits uint64, handled int64) {
	v.t.Helper()
	synctest.Sleep(50 * time.Millisecond)
	stats := &v.server.stats
	if stats.EarlyHits.Load() != hits || stats.EarlyWaits.Load() != waits || v.handled.Load() != handled {
		v.t.Fatalf("%d early hits, %d waits and %d handled requests, want %d, %d and %d",
			stats.EarlyHits.Load(), stats.EarlyWaits.Load(), v.handled.Load(), hits, waits, handled)
	}
}

func restricted(path string, access route.Access) route.Path {
	return route.Path{Path: path, Access: access}
}

// sessionCache is a TLS session cache that signals each Put on sessionStored.
type sessionCache struct {
	tls.ClientSessionCache
	sessionStored chan struct{}
}

func newSessionCache() *sessionCache {
	return &sessionCache{tls.NewLRUClientSessionCache(1), make(chan struct{}, 100)}
}

func (c *sessionCache) Put(key string, s *tls.ClientSessionState) {
	c.ClientSessionCache.Put(key, s)
	c.sessionStored <- struct{}{}
}

// Only a hit on an unrestricted route is served in early data. Other requests get their usual response after the
// handshake.
func TestEarlyRequestsWaitForTheHandshake(t *testing.T) {
	runInSynctest(t, func(t *testing.T, n *network) {
		v := beginEarlyVisit(t, n, []route.Path{
			restricted("/11", route.Access{Allow: []string{"192.0.2.0/24"}}),
			restricted("/12", route.Access{Deny: []string{"198.51.100.0/24"}}),
			restricted("/13", route.Access{Rates: []route.Rate{{Requests: 2, Per: time.Hour}}}),
			restricted("/14", route.Access{Allow: []string{"198.51.100.0/24"}}),
		}, "/10", "/11", "/12", "/13")
		waiting := []struct {
			name   string
			stream *stream
			status string
		}{
			{"a miss", v.get("/h/"), "200"},
			{"a POST", v.sendRequest(headersFrame(requestFields("POST", "/h/")...), dataFrame("order")), "200"},
			{"a hit with an allow list", v.get("/11"), "200"},
			{"a hit with a deny list", v.get("/12"), "200"},
			{"a hit with a rate limit", v.get("/13"), "200"},
			{"a hit with a password", v.get("/10", message.Field{Name: "authorization", Value: "Basic YTpi"}), "200"},
			{"a refused address", v.get("/14"), "403"},
			{"a refused method", v.sendRequest(headersFrame(requestFields("TRACE", "/10")...)), "405"},
			{"a purge", v.sendRequest(headersFrame(requestFields("PURGE", "/10")...)), "405"},
			{"early at a proxy too", v.get("/h/", message.Field{Name: "early-data", Value: "1"}), "425"},
		}
		hit := v.get("/10")
		v.wantCounts(1, uint64(len(waiting)), 0)
		if busy := v.server.gate.Stats().HandlersBusy.Load(); busy != 0 {
			t.Errorf("%d handlers are held", busy)
		}
		v.release()
		if resp := hit.response(); !strings.HasPrefix(resp.header["cache-status"], "edge; hit") || len(resp.body) != 10 {
			t.Errorf("the hit: %+v", resp)
		}
		for _, w := range waiting {
			if resp := w.stream.response(); resp.status() != w.status {
				t.Errorf("%s: %+v, want %s", w.name, resp, w.status)
			}
		}
		v.wantCounts(1, uint64(len(waiting)), 2)
	})
}

// The recorded packets of a visit are sent again. The server accepts them, but they reach no handler, use up no rate
// limit and count as no response.
func TestReplayReachesNothing(t *testing.T) {
	runInSynctest(t, func(t *testing.T, n *network) {
		limited := restricted("/h/limited", route.Access{Rates: []route.Rate{{Requests: 2, Per: time.Hour}}})
		v := beginEarlyVisit(t, n, []route.Path{limited})
		streams := []*stream{
			v.get("/h/"), v.get("/h/limited"), v.sendRequest(headersFrame(requestFields("POST", "/h/")...), dataFrame("order")),
		}
		v.wantCounts(0, 3, 0)
		recorded, _ := v.tap.packets()
		v.release()
		for _, s := range streams {
			s.response()
		}
		_ = v.q.CloseWithError(codeNoError, "")
		synctest.Sleep(time.Minute) // the server forgets the connection

		v.replay(recorded)
		v.wantCounts(0, 6, 3)
		synctest.Sleep(11 * time.Second)
		v.wantCounts(0, 6, 3)
		e := v.server
		if abandoned := e.stats.EarlyAbandoned.Load(); abandoned != 3 || e.gate.Inflight() != 0 {
			t.Errorf("after the handshake's timeout: %d requests abandoned, %d in flight", abandoned, e.gate.Inflight())
		}
		if errors := e.gate.Stats().Status[message.HTTP3-1][3].Load(); errors != 0 {
			t.Errorf("%d client errors were counted", errors)
		}
		n.tap.Store(nil)
		if resp := newRawConn(t, e.dial()).sendRequest(headersFrame(getFields("/h/limited")...)).response(); resp.status() != "200" {
			t.Errorf("the second request within the rate limit: %+v", resp)
		}
	})
}

// A request for a service worker ends prefetching on all nodes for a month, so it waits even if it is a hit.
func TestReplayEndsNoPrefetchOffer(t *testing.T) {
	runInSynctest(t, func(t *testing.T, n *network) {
		prefetching := route.Path{Path: "/10", Cache: route.Cache{Prefetch: route.PrefetchOnPress}}
		v := beginEarlyVisit(t, n, []route.Path{prefetching}, "/10")
		script := v.get("/10", message.Field{Name: "service-worker", Value: "script"})
		v.wantCounts(0, 1, 0)
		recorded, _ := v.tap.packets()
		v.release()
		if resp := script.response(); resp.status() != "200" || v.workers.Load() != 1 {
			t.Errorf("after the handshake: %+v, and %d workers are noted", resp, v.workers.Load())
		}
		_ = v.q.CloseWithError(codeNoError, "")
		synctest.Sleep(time.Minute) // the server forgets the connection

		v.replay(recorded)
		v.wantCounts(0, 2, 0)
		synctest.Sleep(11 * time.Second)
		if noted := v.workers.Load(); noted != 1 {
			t.Errorf("after the replay, %d workers are noted", noted)
		}
	})
}

// An address that is not proven gets three times the bytes that it has sent (RFC 9000 8.1). quic-go checks that before
// each packet, so the last one may go beyond.
func TestEarlyResponsesAreNoAmplifier(t *testing.T) {
	runInSynctest(t, func(t *testing.T, n *network) {
		v := beginEarlyVisit(t, n, nil, "/100000")
		for range 3 {
			v.get("/100000")
		}
		v.wantCounts(3, 0, 0)
		synctest.Sleep(11 * time.Second)
		size := func(packets []simnet.Packet) (n int) {
			for _, p := range packets {
				n += len(p.Data)
			}
			return n
		}
		recorded, held := v.tap.packets()
		if size(held) < 2*size(recorded) || size(held) >= 3*size(recorded)+packetMax {
			t.Errorf("the server has received %d bytes, and sent %d", size(recorded), size(held))
		}
		if open := v.server.gate.Inflight(); open != 0 {
			t.Errorf("%d requests are in flight after the handshake's timeout", open)
		}
	})
}

func TestEarlyRequestsAreLimited(t *testing.T) {
	runInSynctest(t, func(t *testing.T, n *network) {
		v := beginEarlyVisit(t, n, nil)
		var streams []*stream
		for range 3 * earlyRequestsMax {
			streams = append(streams, v.get("/h/"))
		}
		v.wantCounts(0, earlyRequestsMax, 0)
		if e := v.server; e.gate.Inflight() != earlyRequestsMax || e.stats.EarlyLimited.Load() != 1 {
			t.Errorf("%d requests in flight, %d limited connections", e.gate.Inflight(), e.stats.EarlyLimited.Load())
		}
		v.release()
		for i, s := range streams {
			if resp := s.response(); resp.status() != "200" {
				t.Errorf("request %d: %+v", i, resp)
			}
		}
	})
}

func TestNoEarlyRequestIsReadWhileMemoryIsLow(t *testing.T) {
	runInSynctest(t, func(t *testing.T, n *network) {
		v := beginEarlyVisit(t, n, nil, "/10")
		g := v.server.gate
		g.SetMemoryHeadroom(machine.Headroom{Bytes: -1 << 20})
		hit := v.get("/10")
		v.wantCounts(0, 0, 0)
		v.release()
		if resp := hit.response(); resp.status() != "200" {
			t.Errorf("%+v", resp)
		}
	})
}

// 0-RTT is rejected unless it is enabled.
func TestNoEarlyData(t *testing.T) {
	e := start(t, setup{})
	config := e.tls()
	sessions := newSessionCache()
	config.ClientSessionCache = sessions
	for i := range 2 {
		q, err := quic.DialAddrEarly(t.Context(), e.address.String(), config, nil)
		if err != nil {
			t.Fatal(err)
		}
		newRawConn(t, q).wantAlive()
		if state := q.ConnectionState(); state.Used0RTT || i == 1 && !state.TLS.DidResume {
			t.Errorf("connection %d: 0-RTT %v, resumed %v", i, state.Used0RTT, state.TLS.DidResume)
		}
		if i == 0 {
			wait(t, sessions.sessionStored)
		}
		_ = q.CloseWithError(codeNoError, "")
	}
}
