package e2e

// slow_connections_test.go checks that slow connections and handshake floods do not lock out normal
// clients.

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"edgecdn/internal/testlevel"
)

func TestSlowConnections(t *testing.T) { testStalledConnections(t, testlevel.Size(2000, 10_000)) }

// dialFrom connects from the given loopback address. It returns nil if the node resets the connection.
func dialFrom(t *testing.T, from, to string) net.Conn {
	t.Helper()
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}, Timeout: 10 * time.Second}
	c, err := d.Dial("tcp", to)
	if errors.Is(err, syscall.ECONNRESET) {
		return nil
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// testStalledConnections opens many connections that start a request or handshake and then stall. They
// come first from many addresses, so that all are admitted. Then it opens idle connections from a
// single address.
func testStalledConnections(t *testing.T, count int) {
	n := startEdge(t, startOrigin(t))
	checkServing := normalClientCheck(t, n)
	before := residentBytes(t, n)
	for _, kind := range []struct{ name, address, begin string }{
		{"header", n.http, "GET / HTTP/1.1\r\nHost: a.test\r\nX-Slow: "},
		{"ClientHello", n.https, "\x16\x03\x01\x02\x00\x01\x00\x01"},
	} {
		var open []net.Conn
		for i := range count {
			c := dialFrom(t, fmt.Sprintf("127.1.%d.%d", 1+i/200%200, 1+i%200), kind.address)
			for late := time.Now().Add(10 * time.Second); c == nil && time.Now().Before(late); { // retry if handshake_rate refused it
				<-time.After(10 * time.Millisecond)
				c = dialFrom(t, fmt.Sprintf("127.1.%d.%d", 1+i/200%200, 1+i%200), kind.address)
			}
			if c == nil {
				continue
			}
			_, _ = c.Write([]byte(kind.begin))
			open = append(open, c)
		}
		checkServing(kind.name)
		each := (residentBytes(t, n) - before) / int64(count)
		t.Logf("%d slow connections (%s): %d bytes of resident memory each", len(open), kind.name, each)
		if each > 48<<10 {
			t.Errorf("%s: %d bytes for each slow connection", kind.name, each)
		}
		if len(open) < count {
			t.Errorf("%s: %d of %d connections are within the bounds and were refused", kind.name, count-len(open), count)
		}
		for _, c := range open {
			_ = c.Close()
		}
	}
	var open []net.Conn
	for range count {
		if c := dialFrom(t, "127.2.0.1", n.http); c != nil {
			open = append(open, c)
		}
	}
	checkServing("from one address")
	eventually(t, fmt.Sprintf("all beyond 1000 of %d are refused", count), func() bool {
		return metricInt(t, n, `edge_connections_refused_total{limit="connections_per_address"}`) >= count-1000-1
	})
	for _, c := range open {
		_ = c.Close()
	}
}

// normalClientCheck returns a function that checks that the node serves new connections over every
// protocol.
func normalClientCheck(t *testing.T, n *node) func(when string) {
	return func(when string) {
		t.Helper()
		for _, protocol := range []string{"h1", "h2", "h3"} {
			c := newClient(t, n, protocol)
			for range 20 {
				a, err := c.tryDo(c.request(t, "GET", scriptedResponseTarget("size", "1000", "header", "Cache-Control:max-age=36000"), nil))
				if err != nil || a.StatusCode != 200 || len(a.body) != 1000 {
					t.Errorf("%s, %s: %v", when, protocol, err)
					break
				}
			}
			c.CloseIdleConnections() // or repeated checks would reach the limit for one client
			if transport, ok := c.Transport.(io.Closer); ok {
				transport.Close() // releases the UDP socket
			}
		}
	}
}

// metricInt returns the value of one metric series as an int.
func metricInt(t *testing.T, n *node, series string) int {
	t.Helper()
	m := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(series) + ` (\S+)$`).FindStringSubmatch(n.metrics(t))
	if m == nil {
		t.Fatalf("no %s", series)
	}
	value, err := strconv.ParseFloat(m[1], 64)
	if err != nil {
		t.Fatal(err)
	}
	return int(value)
}

// The node serves on a socket that it inherits from systemd-socket-activate.
func TestSocketActivation(t *testing.T) {
	requireProgram(t, "systemd-socket-activate")
	o := startOrigin(t)
	n := newNode(t)
	config := n.expandPlaceholders(`server: {http: ["fd:clear", "unix:{data}.sock"], access_log: {format: "off"}}
admin: {listen: "{admin}"}
data: "{data}"
origins: {site: {url: "` + o.url + `"}}
hosts: [{names: ["*"], origin: site}]
`)
	file := filepath.Join(t.TempDir(), "edge.yaml")
	writeFile(t, file, config)
	start(t, "systemd-socket-activate", "-l", n.http, "--fdname=clear", n.program, "serve", "--config", file)
	eventually(t, "served by the socket that was handed over", func() bool {
		c, err := net.Dial("tcp", n.http)
		if err != nil {
			return false
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(10 * time.Second))
		_, _ = c.Write([]byte("GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n"))
		b := make([]byte, 12)
		_, err = io.ReadFull(c, b)
		return err == nil && string(b) == "HTTP/1.1 200"
	})
	c, err := net.Dial("unix", n.dataDir+".sock")
	if err != nil {
		t.Fatal(err)
	}
	_ = c.Close()
}

// The node warns about an inherited socket that its configuration does not use.
func TestUnusedInheritedSocketIsLogged(t *testing.T) {
	spare, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	file, err := spare.(*net.TCPListener).File()
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	address := spare.Addr().String()
	_ = spare.Close() // the duplicate descriptor keeps listening
	o, n := startOrigin(t), newNode(t)
	n.program = "sh"
	n.inheritedFiles = []*os.File{file}
	n.args = []string{"-c", `LISTEN_PID=$$ LISTEN_FDS=1 LISTEN_FDNAMES=spare exec "$@"`, "sh", filepath.Join(binDir, "edge"),
		"serve", "--origin", o.url, "--http", n.http, "--https", "off", "--admin", n.admin, "--data", n.dataDir}
	n.start(t)
	n.awaitOutput(t, "WARN", "an inherited socket is unused", "fd:spare", address)
}

func TestHandshakeFlood(t *testing.T) { handshakeFlood(t, testlevel.Duration(t, 2*time.Second)) }

// handshakeFlood starts TLS handshakes from one network as fast as possible for d. If none has been
// refused by then, it continues for a limited time until one is.
func handshakeFlood(t *testing.T, d time.Duration) {
	t.Setenv("E2E_ORIGIN", startOrigin(t).url)
	n, _ := startConfigured(t, strings.Replace(floodConfig, "access_log", "limits: {handshake_rate_per_prefix: 100}, access_log", 1))
	checkServing := normalClientCheck(t, n)
	checkServing("before")
	hello := clientHello(t)
	before := residentBytes(t, n)
	begun := time.Now()
	stop := begun.Add(d)
	var handshakes, refused atomic.Int64
	var flood sync.WaitGroup
	for worker := range 8 {
		flood.Go(func() {
			for time.Now().Before(stop) || refused.Load() == 0 && time.Now().Before(stop.Add(waitTimeout)) {
				c := dialFrom(t, fmt.Sprintf("127.3.0.%d", 1+worker), n.https)
				if c == nil {
					refused.Add(1)
					continue
				}
				_, _ = c.Write(hello)
				_ = c.SetReadDeadline(time.Now().Add(10 * time.Second))
				if _, err := c.Read(make([]byte, 1)); err == nil {
					handshakes.Add(1) // the server has done the expensive part
				} else {
					refused.Add(1)
				}
				_ = c.(*net.TCPConn).SetLinger(0) // avoid TIME_WAIT
				_ = c.Close()
			}
		})
	}
	pace := time.Tick(50 * time.Millisecond) // the normal client must stay below the handshake rate
	for time.Now().Before(stop) {
		checkServing("during")
		<-pace
	}
	flood.Wait()
	grown := residentBytes(t, n) - before
	t.Logf("%d handshakes, %d refused, resident memory grew by %d bytes", handshakes.Load(), refused.Load(), grown)
	if grown > 64<<20 {
		t.Errorf("resident memory grew by %d bytes", grown)
	}
	// Allow the initial burst, 100 handshakes for each second, and some slack.
	if most := 100 * (int64(time.Since(begun)/time.Second) + 3); handshakes.Load() > most || refused.Load() == 0 {
		t.Errorf("%d handshakes from one network in %v, want %d at most", handshakes.Load(), d, most)
	}
}

// clientHello returns a TLS ClientHello for replaying. Sending it costs the client almost nothing, and
// the server a signature.
func clientHello(t *testing.T) []byte {
	t.Helper()
	mine, other := net.Pipe()
	go func() {
		_ = tls.Client(mine, &tls.Config{InsecureSkipVerify: true, ServerName: "127.0.0.1"}).Handshake()
	}()
	defer mine.Close()
	b := make([]byte, 16<<10)
	n, err := other.Read(b)
	if err != nil {
		t.Fatal(err)
	}
	return b[:n]
}
