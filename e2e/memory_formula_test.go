package e2e

// memory_formula_test.go checks the memory formula of docs/guides/operating.md at the default connection limit.

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"os"
	"path"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"edgecdn/internal/testlevel"
)

const (
	connectionsPerGiB = 15_000
	// The terms of the formula, with the default memory cache.
	baseMemoryBytes                                  = 256<<20*5/4 + 512<<20
	idleConnBytes, downloadConnBytes, extraQUICBytes = 64 << 10, 256 << 10, 128 << 10
	extraUncachedBytes, extraUncachedH2Bytes         = 128 << 10, 6 << 20

	// A path of startSizedOrigin is the size of its body.
	idlePath, memoryHitPath, diskHitPath = "/1000", "/1000000", "/8000000"
	// These responses are not stored. The second is fetched from the origin over HTTP/2.
	uncachedPath, uncachedH2Path = "/8000000?private", "/h2/8000000?private"
)

// connProfile describes a connection that requests one path, and then stays idle or reads the response
// slowly.
type connProfile struct{ protocol, path string }

func (v connProfile) memoryBudget() (bytes int64) {
	if bytes = downloadConnBytes; v.path == idlePath {
		bytes = idleConnBytes
	}
	switch v.path {
	case uncachedPath:
		bytes += extraUncachedBytes
	case uncachedH2Path:
		bytes += extraUncachedH2Bytes
	}
	if v.protocol == "h3" {
		bytes += extraQUICBytes
	}
	return bytes
}

// With 1 GiB, idle TCP connections reach the default connection limit, and costlier connections run out
// of memory first. Either way the node refuses further connections, and edge status suggests the
// remedy. The clients do not make way on the crowded node, or it would never reach a limit.
func TestSoakConnectionLimit(t *testing.T) {
	testlevel.RequireRelease(t)
	idle1, idle2 := connProfile{"h1s", idlePath}, connProfile{"h2", idlePath}
	for _, tt := range []struct {
		name, limit, remedy, timeouts string
		earlyH2                       int64 // idle HTTP/2 connections, which stay only if they precede the crowd
		visits                        []connProfile
	}{
		{"idle TCP", "connections", "raise server.limits.connections", "", connectionsPerGiB / 2, []connProfile{idle1}},
		{"idle h3", "memory", "add memory", ", stall_timeout: 20m", 0, []connProfile{{"h3", idlePath}}},
		{"downloads", "memory", "add memory", "", 0, []connProfile{
			idle1, {"h1s", memoryHitPath}, {"h2", memoryHitPath}, {"h3", memoryHitPath}, {"h1s", diskHitPath}, {"h2", diskHitPath},
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := newConnectionLoad(t, newMemoryCgroup(t, 1<<30), ", header_timeout: 20m"+tt.timeouts)
			c.holdsIdle = true
			c.openConnections(tt.earlyH2, []connProfile{idle2})
			c.openConnections(connectionsPerGiB+1-tt.earlyH2, tt.visits)
			status := edge(t, "status", "--data", c.node.dataDir)
			if metricSum(t, c.node, "edge_connections_refused_total", `limit="`+tt.limit+`"`) == 0 || !strings.Contains(status, tt.remedy) {
				t.Errorf("no connection was refused for %s:\n%s", tt.limit, status)
			}
			c.makeGarbage()
			open, halved := metricSum(t, c.node, "edge_connections"), metricSum(t, c.node, "edge_memory_cache_halved_total")
			if tt.limit == "connections" && (open != connectionsPerGiB || halved > 0) {
				t.Errorf("%v connections are open, and the memory cache was halved %v times", open, halved)
			}
			c.checkMemoryFormula()
		})
	}
}

// The node has plenty of memory here, so its overload protection cannot hide an error in the formula.
func TestSoakMemoryFormula(t *testing.T) {
	testlevel.RequireRelease(t)
	type load struct {
		name   string
		n      int64
		visits []connProfile
	}
	loads := []load{
		{"idle TCP", connectionsPerGiB, []connProfile{{"h1s", idlePath}, {"h2", idlePath}}},
		{"idle h3", connectionsPerGiB, []connProfile{{"h3", idlePath}}},
		{"passed from h2", 500, []connProfile{{"h1s", uncachedH2Path}, {"h2", uncachedH2Path}}},
	}
	for _, p := range []string{"h1s", "h2", "h3"} {
		loads = append(loads, load{"memory " + p, connectionsPerGiB, []connProfile{{p, memoryHitPath}}},
			load{"disk " + p, connectionsPerGiB, []connProfile{{p, diskHitPath}}},
			load{"passed " + p, 1500, []connProfile{{p, uncachedPath}}}) // more would exhaust the kernel's memory for sockets
	}
	for _, l := range loads {
		t.Run(l.name, func(t *testing.T) {
			n, v := l.n, l.visits
			c := newConnectionLoad(t, "", ", handlers: 20000")
			if metricSum(t, c.node, "edge_memory_available_bytes") < 12<<30 {
				t.Skip("SKIPPED: the node and its clients need 12 GiB")
			}
			before := residentBytes(t, c.node)
			c.openConnections(n, v)
			c.makeGarbage()
			open, handlers := metricSum(t, c.node, "edge_connections"), metricSum(t, c.node, "edge_handlers")
			if inMemory := v[0].path == idlePath || v[0].path == memoryHitPath; open < float64(n) || inMemory != (handlers < float64(n)) {
				t.Errorf("%v connections and %v handlers", open, handlers)
			}
			// Also check the cost per connection. The constant term could hide an error in it, and
			// larger nodes admit many more connections.
			each := (c.checkMemoryFormula() - before) / n
			if t.Logf("%d KiB for each connection", each>>10); each > v[0].memoryBudget() {
				t.Errorf("the formula allows %d KiB", v[0].memoryBudget()>>10)
			}
		})
	}
}

// connectionLoad is a node with a full memory cache, and its many clients.
type connectionLoad struct {
	t                 *testing.T
	node              *node
	tlsConfig         *tls.Config
	establishedClient *client // connected before any limit is reached
	quicTransports    [64]*quic.Transport
	holdsIdle         bool // see holdIdle
	readers           sync.WaitGroup
	firstFailure      sync.Once
	budgetBytes       atomic.Int64 // sum of the connections' allowances in the formula
	refusedRequests   atomic.Int64 // with status 503
}

func startSizedOrigin(t *testing.T) string {
	body := make([]byte, 8_000_000)
	origin := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		if r.URL.RawQuery == "private" {
			w.Header().Set("Cache-Control", "private")
		}
		w.Header().Set("Content-Type", "application/octet-stream")
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(body[:must(strconv.Atoi(path.Base(r.URL.Path)))]))
	}))
	origin.Listener.Close()
	origin.Listener = must((&net.ListenConfig{Control: slowDialer(nil).Control}).Listen(t.Context(), "tcp", "127.0.0.1:0"))
	origin.Config.Protocols = new(http.Protocols)
	origin.Config.Protocols.SetHTTP1(true)
	origin.Config.Protocols.SetUnencryptedHTTP2(true)
	origin.Start()
	t.Cleanup(origin.Close)
	return origin.URL
}

// newConnectionLoad starts a node and fills its memory cache. If group is not empty, the node runs in
// that cgroup.
func newConnectionLoad(t *testing.T, group, limits string) *connectionLoad {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil || files.Cur < 16_000 {
		t.Skipf("SKIPPED: %d open files are too few: %v", files.Cur, err)
	}
	n := newNode(t)
	n.startInCgroup(t, group, fmt.Sprintf(`
data: "{data}"
server: {http: ["{http}"], https: ["{https}"], access_log: {path: /dev/null}, limits: {idle_timeout: 20m%s}}
admin: {listen: "{admin}"}
origins: {web: {url: %[2]q, connections: 5000, concurrency: 5000}, h2: {url: %[2]q, protocol: h2}}
hosts: [{names: ["*"], origin: web, routes: [{path: /h2/*, origin: h2}]}]
`, limits, startSizedOrigin(t)))
	c := &connectionLoad{t: t, node: n, tlsConfig: clientTLSConfig(t, n), establishedClient: newClient(t, n, "h2")}
	for i := range c.quicTransports {
		socket := must(net.ListenUDP("udp", &net.UDPAddr{IP: loadClientIP(i)}))
		c.quicTransports[i] = &quic.Transport{Conn: socket}
		t.Cleanup(func() { c.quicTransports[i].Close(); socket.Close() })
	}
	t.Cleanup(c.readers.Wait)
	for range 3 {
		c.establishedClient.get(t, idlePath)
		c.establishedClient.get(t, memoryHitPath)
		c.establishedClient.get(t, diskHitPath)
	}
	for i := range 2 * 3000 {
		if c.establishedClient.get(t, "/100000?"+strconv.Itoa(i/2)); i%20 == 0 {
			c.establishedClient.get(t, memoryHitPath) // so that it stays in memory
		}
	}
	if used := metricSum(t, n, "edge_store_bytes", `tier="memory"`); used < 230<<20 {
		t.Fatalf("the memory cache holds only %v bytes", used)
	}
	return c
}

// loadClientIP spreads the clients over 64 networks, to stay within the per-network limits.
func loadClientIP(i int) net.IP { return net.IPv4(127, 1, byte(i%64), 1) }

// openConnections opens n connections, or as many as the node accepts. On a busy machine the node also refuses
// connections for lack of CPU. That says nothing about its other limits, so those are tried again.
func (c *connectionLoad) openConnections(n int64, profiles []connProfile) {
	const roundsMax = 100
	unopened := make(chan int, n)
	for i := range int(n) {
		unopened <- i + 1
	}
	overloads := func() float64 { return metricSum(c.t, c.node, "edge_connections_refused_total", `limit="overload"`) }
	for range roundsMax {
		before := overloads()
		var workers sync.WaitGroup
		for range 16 {
			workers.Go(func() { c.openUntilRefused(unopened, profiles) })
		}
		workers.Wait()
		if len(unopened) == 0 || overloads() == before {
			return
		}
	}
}

// openUntilRefused opens the connections with the numbers in unopened. If one fails ten times, it puts that back and returns.
func (c *connectionLoad) openUntilRefused(unopened chan int, profiles []connProfile) {
	for {
		select {
		case i := <-unopened:
			if !c.openWithRetries(i, profiles[i%len(profiles)]) {
				unopened <- i
				return
			}
		default:
			return
		}
	}
}

func (c *connectionLoad) openWithRetries(i int, v connProfile) bool {
	var err error
	for range 10 {
		err = c.openConnection(i, v)
		if err == nil {
			return true
		}
		<-time.After(200 * time.Millisecond)
	}
	c.firstFailure.Do(func() { c.t.Logf("connection %d: %v", i, err) })
	return false
}

// transport returns a transport with small receive buffers, like a client on a slow network.
func (c *connectionLoad) transport(i int, protocol string) http.RoundTripper {
	if protocol == "h3" {
		return &http3.Transport{
			TLSClientConfig: c.tlsConfig, QUICConfig: &quic.Config{InitialStreamReceiveWindow: 64 << 10, MaxStreamReceiveWindow: 64 << 10},
			Dial: func(ctx context.Context, address string, tc *tls.Config, qc *quic.Config) (*quic.Conn, error) {
				return c.quicTransports[i%len(c.quicTransports)].Dial(ctx, must(net.ResolveUDPAddr("udp", address)), tc, qc)
			},
		}
	}
	var enabled http.Protocols
	enabled.SetHTTP1(protocol == "h1s")
	enabled.SetHTTP2(protocol == "h2")
	return &http.Transport{
		TLSClientConfig: c.tlsConfig.Clone(), Protocols: &enabled,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := slowDialer(loadClientIP(i)).DialContext(ctx, network, address)
			if err == nil && protocol == "h2" {
				conn = &slowConn{Conn: conn, ctx: c.t.Context(), bytesUntilPause: 64 << 10}
			}
			return conn, err
		},
	}
}

// slowConn reads slowly, so that the node blocks on TCP as it does with a browser. Blocking on HTTP/2
// flow control instead would use less memory.
type slowConn struct {
	net.Conn
	ctx             context.Context
	bytesUntilPause int // bytes until the next pause
}

func (c *slowConn) Read(p []byte) (int, error) {
	if c.bytesUntilPause == 0 {
		if c.bytesUntilPause = slowReadBytes; !slowReadPause(c.ctx) {
			return 0, c.ctx.Err()
		}
	}
	n, err := c.Conn.Read(p[:min(len(p), c.bytesUntilPause)])
	c.bytesUntilPause -= n
	return n, err
}

const slowReadBytes = 16 << 10

func slowReadPause(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(10 * time.Second):
		return true
	}
}

func (c *connectionLoad) openConnection(i int, v connProfile) error {
	transport := c.transport(i, v.protocol)
	leave := transport.(interface{ CloseIdleConnections() }).CloseIdleConnections
	var conn net.Conn
	trace := &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) { conn = info.Conn }}
	req := c.establishedClient.request(c.t, "GET", v.path, nil)
	req = req.WithContext(httptrace.WithClientTrace(c.t.Context(), trace))
	req.Header.Set("Cookie", "CookieConsent="+strings.Repeat("y", 1000))
	resp, err := transport.RoundTrip(req)
	if err != nil {
		leave()
		return err
	}
	c.t.Cleanup(leave)
	if resp.StatusCode == http.StatusServiceUnavailable {
		c.refusedRequests.Add(1)
		v.path = idlePath
	} else if status := resp.Header.Get("Cache-Status"); resp.StatusCode != 200 || strings.Contains(status, "; hit") == strings.HasSuffix(v.path, "?private") {
		c.t.Errorf("%v: %s, Cache-Status %q", v, resp.Status, status)
	}
	c.budgetBytes.Add(v.memoryBudget())
	if v.path == idlePath && c.holdsIdle {
		return holdIdle(v.protocol, conn, resp.Body)
	}
	if v.path == idlePath {
		_, err = io.Copy(io.Discard, resp.Body)
		return err
	}
	c.readers.Go(func() {
		defer resp.Body.Close()
		for err := error(nil); err == nil && slowReadPause(c.t.Context()); {
			_, err = io.CopyN(io.Discard, resp.Body, slowReadBytes)
		}
	})
	return nil
}

// holdIdle keeps a connection open on a crowded node, where it takes at least the memory of an idle one. An
// HTTP/1.1 client begins its next request, for which it has header_timeout. An HTTP/3 client leaves its response
// unread, for which it has stall_timeout. An HTTP/2 client has no such means.
func holdIdle(protocol string, conn net.Conn, body io.Reader) error {
	if protocol == "h3" {
		return nil
	}
	_, err := io.Copy(io.Discard, body)
	if err == nil && protocol == "h1s" {
		_, err = io.WriteString(conn, "G")
	}
	return err
}

// makeGarbage sends uncacheable requests until the node has run two garbage collections, so that its
// heap has reached its peak size.
func (c *connectionLoad) makeGarbage() {
	ctx, cancel := context.WithCancel(c.t.Context())
	var workers sync.WaitGroup
	defer workers.Wait()
	defer cancel()
	for range 4 {
		workers.Go(func() {
			req := c.establishedClient.request(c.t, "GET", idlePath+"?private", nil)
			req.Header.Set("Padding", strings.Repeat("~", 15_000))
			for ctx.Err() == nil {
				if _, err := c.establishedClient.tryDo(req); err != nil {
					c.t.Errorf("an established connection failed: %v", err)
					return
				}
			}
		})
	}
	collections := func() float64 { return metricSum(c.t, c.node, "go_gc_duration_seconds_count") }
	for before := collections(); collections() < before+2 && !c.t.Failed(); {
		<-time.After(time.Second)
	}
}

// checkMemoryFormula checks the node's peak resident memory against the formula, and returns the peak.
func (c *connectionLoad) checkMemoryFormula() (peak int64) {
	t, metrics := c.t, c.node.metrics(c.t)
	status := must(os.ReadFile(fmt.Sprintf("/proc/%d/status", c.node.cmd.Process.Pid)))
	peak = must(strconv.ParseInt(string(regexp.MustCompile(`VmHWM:\s+(\d+)`).FindSubmatch(status)[1]), 10, 64)) << 10
	formula := baseMemoryBytes + int64(metricSumIn(t, metrics, "edge_store_disk_index_bytes"))*5/4 + c.budgetBytes.Load()
	formula -= idleConnBytes * int64(metricSumIn(t, metrics, "edge_protocol_events_total", `event="idle_crowded"`, `protocol="h2"`))
	t.Logf("%v connections, %d requests refused; peak %d MiB, formula %d MiB", metricSumIn(t, metrics, "edge_connections"), c.refusedRequests.Load(), peak>>20, formula>>20)
	if peak > formula {
		t.Error("the node took more memory than the formula says")
	}
	if closed := metricSumIn(t, metrics, "edge_connections_shed_total") + metricSumIn(t, metrics, "edge_messages_stalled_total"); closed > 0 {
		t.Errorf("the node closed %v connections", closed)
	}
	return peak
}
