package e2e

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"edgecdn/internal/testlevel"
)

const (
	idleConnections = 10_000
	// Memory limits for all idle connections together, in bytes.
	idlePlaintextBytesMax, idleTLSBytesMax = 100e6, 250e6
	// memoryReleaseTimeout is how long an idle node may take to return memory to the OS.
	memoryReleaseTimeout = 5 * time.Minute
)

const idleConfig = `server:
  http: ["{http}"]
  https: ["{https}"]
  limits:
    connections: 20000 # so that the node is not crowded, whatever the machine's default
    idle_timeout: 10m
    connections_per_address: 20000
    connections_per_prefix: 20000
    handshake_rate_per_prefix: 2000
  access_log: {format: "off"}
admin: {listen: "{admin}"}
data: "{data}"
store: {memory: {bytes: 64MiB}}
origins: {site: {url: "${E2E_ORIGIN}"}}
hosts: [{names: ["*"], origin: site}]
`

// Idle connections use little memory, can all be reused afterwards, and are released when their clients
// close them.
func TestSoakIdle(t *testing.T) {
	testlevel.RequireRelease(t)
	for _, tt := range []struct {
		name   string
		secure bool
		limit  int64
	}{
		{"clear", false, idlePlaintextBytesMax},
		{"TLS", true, idleTLSBytesMax},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Setenv("E2E_ORIGIN", startOrigin(t).url)
			n, _ := startConfigured(t, idleConfig)
			client := newIdleConnClient(t, n, tt.secure)
			first := client.open()
			client.get(first)
			first.Close()
			goroutines := metricSum(t, n, "go_goroutines")
			before := residentBytes(t, n)
			conns := make([]net.Conn, idleConnections)
			forEachConn(conns, func(c *net.Conn) {
				*c = client.open()
				client.get(*c)
			})
			eventually(t, "all are idle", func() bool { return metricSum(t, n, "edge_http1_idle_connections") == idleConnections })
			// Memory that is released late does not count as a cost of idle connections.
			limit, least := tt.limit, int64(1<<62)
			deadline := time.Now().Add(memoryReleaseTimeout)
			eventuallyWithin(t, 2*memoryReleaseTimeout, "memory is given back", func() bool {
				least = min(least, residentBytes(t, n)-before)
				return least <= limit || time.Now().After(deadline)
			})
			t.Logf("%d idle connections cost %d MB", idleConnections, least/1e6)
			if least > limit {
				t.Errorf("more than %d MB", limit/1e6)
			}
			forEachConn(conns, func(c *net.Conn) { client.get(*c) })
			forEachConn(conns, func(c *net.Conn) {
				if *c != nil {
					(*c).Close()
				}
			})
			awaitBaseline(t, n, goroutines)
		})
	}
}

// forEachConn calls f for every connection, from several goroutines.
func forEachConn(conns []net.Conn, f func(*net.Conn)) {
	var wg sync.WaitGroup
	const workers = 8
	for worker := range workers {
		wg.Go(func() {
			for i := worker; i < len(conns); i += workers {
				f(&conns[i])
			}
		})
	}
	wg.Wait()
}

// idleConnClient opens connections and sends requests on them. Any error fails the test.
type idleConnClient struct {
	t       *testing.T
	address string
	tls     *tls.Config // nil for plain HTTP
}

func newIdleConnClient(t *testing.T, n *node, secure bool) *idleConnClient {
	c := &idleConnClient{t: t, address: n.http}
	if secure {
		c.address, c.tls = n.https, clientTLSConfig(t, n)
		c.tls.NextProtos = []string{"http/1.1"}
	}
	return c
}

func (c *idleConnClient) open() net.Conn {
	// Only edge sends keep-alive probes. On one kernel, the probes of both ends are due at once. Linux
	// drops a probe that an acknowledgement has overtaken, and after a few of those resets the connection.
	dialer := &net.Dialer{Timeout: waitTimeout, KeepAlive: -1}
	var conn net.Conn
	var err error
	if c.tls == nil {
		conn, err = dialer.Dial("tcp", c.address)
	} else {
		conn, err = tls.DialWithDialer(dialer, "tcp", c.address, c.tls)
	}
	if err != nil {
		c.t.Error(err)
		return nil
	}
	return conn
}

func (c *idleConnClient) get(conn net.Conn) {
	if conn == nil {
		return
	}
	fmt.Fprintf(conn, "GET /video/1kB.bin HTTP/1.1\r\nHost: a.test\r\n\r\n") // ReadResponse fails if this does
	resp, err := http.ReadResponse(bufio.NewReaderSize(conn, 2048), nil)
	if err == nil {
		_, err = io.Copy(io.Discard, resp.Body)
	}
	if err != nil || resp.StatusCode != 200 {
		c.t.Errorf("%v, %v", resp, err)
	}
}
