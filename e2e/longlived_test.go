package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gobwas/ws"
)

// longLivedSet holds open WebSockets, event streams and gRPC calls: one of each for every HTTP version
// that supports it.
type longLivedSet struct{ sockets, events, calls []*duplexStream }

func openLongLivedSet(t *testing.T, n *node) (all longLivedSet) {
	t.Helper()
	for _, protocol := range protocols {
		all.sockets = append(all.sockets, openWebSocket(t, n, protocol, "/gorilla"))
		all.events = append(all.events, openEvents(t, n, protocol, "/events"))
		if protocol != "h1" {
			all.calls = append(all.calls, openEchoCall(t, n, protocol))
		}
	}
	return all
}

func (all longLivedSet) wantWorking(t *testing.T, o *longLivedOrigin, event int) {
	t.Helper()
	o.publish(t, event)
	for i := range protocols {
		all.sockets[i].echoFrame(t, "still here")
		all.events[i].wantEvents(t, event)
	}
	for _, call := range all.calls {
		call.echoMessage(t, "still here")
	}
}

// Long-lived requests outlive every timeout. Requests that only resemble them still time out.
func TestLongLivedOutliveTimeouts(t *testing.T) {
	full(t)
	t.Parallel()
	o := startLongLivedOrigin(t, true)
	o.HandleFunc("/stalls", func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, "no events")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})
	o.HandleFunc("/flood", func(w http.ResponseWriter, r *http.Request) {
		conn, _, _, err := ws.UpgradeHTTP(r, w)
		for frame := ws.NewBinaryFrame(make([]byte, 1<<16)); err == nil; {
			err = ws.WriteFrame(conn, frame)
		}
	})
	o.HandleFunc("/grpc/late", func(w http.ResponseWriter, r *http.Request) {
		<-time.After(6 * time.Second)
		grpcEcho(w, r)
	})
	n := longLivedConfig{
		server: "limits: {stall_timeout: 5s, idle_timeout: 5s, header_timeout: 5s}",
		origin: "stall_timeout: 5s, header_timeout: 5s, events_header_timeout: 1m",
	}.start(t, o.URL)
	all := openLongLivedSet(t, n)
	for _, protocol := range protocols {
		openWebSocket(t, n, protocol, "/flood") // the client never reads from it
	}
	runConcurrently(t, map[string]func(*testing.T){
		"late header": func(t *testing.T) { openEvents(t, n, "h1", "/late/6s").wantEvents(t, "late") },
		"late header of a call": func(t *testing.T) {
			req := newClient(t, n, "h2").request(t, "POST", "/grpc/late", strings.NewReader(grpcMessage("x")))
			req.Header.Set("Content-Type", "application/grpc")
			if a := newClient(t, n, "h2").do(t, req); a.body != grpcMessage("x") {
				t.Errorf("%q, %v", a.body, a.Header)
			}
		},
		"late header without Accept": func(t *testing.T) { newClient(t, n, "h1").get(t, "/late/1h").want(t, 504, ".*") },
		"Accept alone": func(t *testing.T) {
			if _, err := io.ReadAll(openEvents(t, n, "h1", "/stalls")); err != io.ErrUnexpectedEOF {
				t.Errorf("a stalled response ended with %v", err)
			}
		},
		"within a message, h2": func(t *testing.T) { openGRPCCall(t, n, "h2", "/grpc", "\x00\x00").wantGRPCStatus(t, "14", "stalled") },
		"within a message, h3": func(t *testing.T) { openGRPCCall(t, n, "h3", "/grpc", "\x00\x00").wantGRPCStatus(t, "14", "stalled") },
	})
	awaitMetric(t, n, 3, "edge_lasting", `kind="websocket"`) // the slow readers have been disconnected
	all.wantWorking(t, o, 1)
	if requests := o.delayedResponseRequests.Load(); requests != 2 {
		t.Errorf("the origin was asked %d times for two late headers", requests)
	}
}

// runConcurrently runs all subtests at once, regardless of -parallel. Use it for subtests that mostly
// wait.
func runConcurrently(t *testing.T, tests map[string]func(*testing.T)) {
	var all sync.WaitGroup
	for name, test := range tests {
		all.Go(func() { t.Run(name, test) })
	}
	all.Wait()
}

func TestLongLivedReloadAndDrain(t *testing.T) {
	t.Parallel()
	o := startLongLivedOrigin(t, true)
	n, file := startConfigured(t, longLivedConfig{}.text(o.URL))
	all := openLongLivedSet(t, n)

	other := startLongLivedOrigin(t, true)
	writeFile(t, file, n.expandPlaceholders(longLivedConfig{server: "extended_connect: false, limits: {drain_timeout: 1h}"}.text(other.URL)))
	edge(t, "reload", "--data", n.dataDir)
	all.wantWorking(t, o, 1)
	openWebSocket(t, n, "h1", "/gorilla").echoFrame(t, "HTTP/1.1 has no switch")
	for _, protocol := range []string{"h2", "h3"} {
		if _, err := dialDuplex(t, n, protocol, "CONNECT", "/gorilla", ""); err == nil || !strings.Contains(strings.ToLower(err.Error()), "extended connect") {
			t.Errorf("%s: extended CONNECT is still offered: %v", protocol, err)
		}
	}

	edge(t, "drain", "--data", n.dataDir)
	all.wantDrained(t)
	for _, call := range all.calls {
		call.echoMessage(t, "calls go on")
		call.closeWrite()
		call.wantGRPCStatus(t, "0", "")
	}
	n.awaitOutput(t, `"lasting":"websocket"`, `"lasting":"events"`, `"lasting":"grpc","grpc_status":0`)
}

// wantDrained checks that the WebSockets get close code 1001, and that they and the event streams end
// cleanly.
func (all longLivedSet) wantDrained(t *testing.T) {
	t.Helper()
	for i, protocol := range protocols {
		frame, err := readWebSocketFrame(all.sockets[i])
		if code, _ := ws.ParseCloseFrameData(frame.Payload); err != nil || frame.Header.OpCode != ws.OpClose || code != ws.StatusGoingAway {
			t.Fatalf("%s: %+v, %v; want Close 1001", protocol, frame, err)
		}
		noError(t, ws.WriteFrame(all.sockets[i], ws.MaskFrame(frame)))
		for _, d := range []*duplexStream{all.sockets[i], all.events[i]} {
			if rest, err := io.ReadAll(d); err != nil || len(rest) > 0 {
				t.Errorf("%s %s: %q, %v; want a clean end", protocol, d.resp.Request.URL.Path, rest, err)
			}
			d.closeWrite()
		}
	}
}

func TestLongLivedStop(t *testing.T) {
	full(t)
	t.Parallel()
	n := longLivedConfig{server: "limits: {drain_timeout: 40s}"}.start(t, startLongLivedOrigin(t, true).URL)
	all := openLongLivedSet(t, n)
	n.signal(t, syscall.SIGTERM)
	all.wantDrained(t)
	for _, call := range all.calls {
		call.wantGRPCStatus(t, "14", "shutting down")
	}
	n.awaitOutput(t, `"requests_cut":0`)
}

func TestLastingLimits(t *testing.T) {
	t.Parallel()
	o := startLongLivedOrigin(t, true)
	for refusals, config := range map[string]longLivedConfig{
		"edge_requests_refused_total":       {server: "limits: {lasting: 8, handlers: 6}"},
		"edge_origin_lasting_refused_total": {origin: "lasting: 8, connections: 1, concurrency: 1"},
	} {
		n := config.start(t, o.URL)
		all := openLongLivedSet(t, n)
		newClient(t, n, "h1").get(t, "/").want(t, 200, ".*")
		for _, d := range []*duplexStream{openWebSocket(t, n, "h2", "/gorilla"), openEvents(t, n, "h1", "/events")} {
			if d.resp.StatusCode != 503 || d.resp.Header.Get("Retry-After") == "" {
				t.Errorf("%+v: beyond the limit: %s, %v", config, d.resp.Status, d.resp.Header)
			}
		}
		openGRPCCall(t, n, "h2", "/grpc", "").wantGRPCStatus(t, "14", "")
		awaitMetric(t, n, 3, refusals)
		for _, d := range slices.Concat(all.sockets, all.events, all.calls) {
			d.close()
		}
		for _, gauge := range []string{"edge_lasting", "edge_origin_lasting", "edge_handlers"} {
			awaitMetric(t, n, 0, gauge)
		}
		openWebSocket(t, n, "h3", "/gorilla").echoFrame(t, "room again")
	}
}

// If handlers or connections is set and lasting is not, long-lived requests count toward that limit.
func TestLongLivedCountTowardExplicitLimits(t *testing.T) {
	t.Parallel()
	o := startLongLivedOrigin(t, false)
	for _, config := range []longLivedConfig{{server: "limits: {handlers: 1}"}, {origin: "connections: 1, dial_timeout: 3s"}} {
		n := config.start(t, o.URL)
		openWebSocket(t, n, "h1", "/gorilla").echoFrame(t, "open")
		newClient(t, n, "h1").get(t, "/").want(t, 503, ".*")
	}
}

// One client may use only 8/9 of a limit, even with requests that no timeout would ever end.
func TestLongLivedFairSharePerClient(t *testing.T) {
	t.Parallel()
	const limit, share = "36", 32
	o := startLongLivedOrigin(t, true)
	var waiting atomic.Int64
	o.HandleFunc("/unanswered/", func(_ http.ResponseWriter, r *http.Request) {
		waiting.Add(1)
		<-r.Context().Done()
	})
	n := longLivedConfig{
		server: "limits: {lasting: " + limit + "}",
		origin: "lasting: 1000, queue: 0, concurrency: " + limit,
		host:   "events: {share: true}",
	}.start(t, o.URL)
	c := newClient(t, n, "h2")
	ctx, hangUp := context.WithCancel(t.Context())
	for i := range share {
		req := c.request(t, "POST", fmt.Sprint("/unanswered/", i), strings.NewReader(grpcMessage("")))
		req.Header.Set("Content-Type", "application/grpc")
		go c.Transport.RoundTrip(req.WithContext(ctx))
	}
	eventually(t, "the calls wait at the origin", func() bool { return waiting.Load() == share })
	openGRPCCall(t, n, "h2", "/grpc", grpcMessage("fail")).wantGRPCStatus(t, "14", "connection_limit_reached")
	awaitMetric(t, n, 0, "edge_lasting")
	hangUp()
	awaitMetric(t, n, 0, "edge_handlers")

	var last *duplexStream
	for range share {
		last = openEvents(t, n, "h1", "/events")
	}
	if beyond := openEvents(t, n, "h1", "/events"); last.resp.StatusCode != 200 || beyond.resp.StatusCode != 503 {
		t.Fatalf("the last stream of the share: %s; the next: %s", last.resp.Status, beyond.resp.Status)
	}
	last.close()
	awaitMetric(t, n, share-1, "edge_lasting")
	openWebSocket(t, n, "h1", "/gorilla").echoFrame(t, "room again")
}
