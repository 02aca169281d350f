package e2e

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// The default connection limit may exceed the limit on open files. Idle clients must not use up the
// file descriptors that origin connections and the admin API need.
func TestClientsCannotExhaustOpenFiles(t *testing.T) {
	const files = 256
	n := newNode(t)
	n.program, n.args = "sh", []string{"-c", `ulimit -n 256 && exec "$0" "$@"`, n.program,
		"serve", "--origin", startOrigin(t).url, "--http", n.http, "--https", n.https, "--admin", n.admin, "--data", n.dataDir}
	n.start(t)
	established := must(net.Dial("tcp", n.http))
	defer established.Close()
	for range files {
		if idle, err := net.Dial("tcp", n.http); err == nil { // a refusal can already fail the dial
			defer idle.Close()
		}
	}
	eventually(t, "edge status names the limit", func() bool {
		return strings.Contains(edge(t, "status", "--data", n.dataDir), "connections are refused: too many files are open")
	})
	newIdleConnClient(t, n, false).get(established) // a miss
	if !n.purge(t, `{"all": true}`) {
		t.Error("a purge failed")
	}
	if open, failures := metricSum(t, n, "edge_connections"), metricSum(t, n, "edge_accept_failures_total"); open < files*2/3 || failures > 0 {
		t.Errorf("%v connections are open, and accepting failed %v times", open, failures)
	}
}

// Requests from connected clients can need more origin connections than the limit on open files allows.
func TestOriginsCannotExhaustOpenFiles(t *testing.T) {
	t.Parallel()
	const files = 256
	silent := must(net.Listen("tcp", freeAddress(t)))
	defer silent.Close()
	n := newNode(t)
	n.program, n.args = "sh", []string{"-c", `ulimit -n 256 && exec "$0" "$@"`, n.program,
		"serve", "--origin", "http://" + silent.Addr().String(), "--http", n.http, "--https", n.https, "--admin", n.admin, "--data", n.dataDir}
	n.start(t)
	var clients []net.Conn
	for range files * 2 / 3 {
		c := must(net.Dial("tcp", n.http))
		defer c.Close()
		clients = append(clients, c)
	}
	awaitMetric(t, n, float64(len(clients)), "edge_connections")
	statuses := make(chan string, len(clients))
	for i, c := range clients {
		fmt.Fprintf(c, "GET /%d HTTP/1.1\r\nHost: example.com\r\n\r\n", i)
		go func() {
			line, _ := bufio.NewReader(c).ReadString('\n')
			statuses <- line
		}()
	}
	for range files / 4 {
		wantAll(t, <-statuses, "^HTTP/1.1 503")
	}
	eventually(t, "some files are free", func() bool {
		return len(must(os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.cmd.Process.Pid)))) <= files-files/64
	})
	if !n.purge(t, `{"all": true}`) {
		t.Error("a purge failed")
	}
	status := edge(t, "status", "--data", n.dataDir)
	if wantAll(t, status, "origin .*: requests are refused: too many files are open"); strings.Contains(status, "is down") {
		t.Errorf("the origin is blamed:\n%s", status)
	}
}

func TestStreamsCannotExhaustOpenFiles(t *testing.T) {
	const files = 256
	for network, key := range map[string]string{"tcp": "listen", "udp": "udp"} {
		t.Run(network, func(t *testing.T) {
			// The endpoint never responds, so sessions stay open.
			n, front, back := newNode(t), freeAddress(t), freeAddress(t)
			defer must(net.Listen("tcp", back)).Close()
			defer must(net.ListenPacket("udp", back)).Close()
			config := filepath.Join(t.TempDir(), "edge.yaml")
			writeFile(t, config, n.expandPlaceholders(fmt.Sprintf(`
data: "{data}"
server: {http: ["{http}"], https: ["{https}"]}
admin: {listen: "{admin}"}
streams: {s: {%s: [%q], endpoints: [{address: %q}]}}`, key, front, back)))
			n.program, n.args = "sh", []string{"-c", `ulimit -n 256 && exec "$0" "$@"`, n.program, "serve", "--config", config}
			n.start(t)
			eventually(t, "sessions are refused", func() bool {
				for range files / 8 {
					if c, err := net.Dial(network, front); err == nil { // a refusal can already fail the dial
						t.Cleanup(func() { c.Close() })
						c.Write([]byte("hello"))
					}
				}
				return metricSum(t, n, "edge_stream_refused_total", `reason="resources"`) > files/8
			})
			eventually(t, "half of the reserve is free", func() bool {
				return len(must(os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.cmd.Process.Pid)))) <= files-files/32
			})
			if !n.purge(t, `{"all": true}`) {
				t.Error("a purge failed")
			}
			if open := metricSum(t, n, "edge_stream_sessions"); open == 0 {
				t.Error("no session is open")
			}
		})
	}
}

// One site's idle visitors, or its requests to an origin that hangs, must leave open files to another site.
func TestOneSiteLeavesOpenFilesForOthers(t *testing.T) {
	const files = 512
	silent := must(net.Listen("tcp", freeAddress(t)))
	defer silent.Close()
	n, config := newNode(t), filepath.Join(t.TempDir(), "edge.yaml")
	writeFile(t, config, n.expandPlaceholders(fmt.Sprintf(`
data: "{data}"
server: {http: ["{http}"], https: ["{https}"], h2c: true}
admin: {listen: "{admin}"}
origins: {a: {url: "http://%s"}, b: {url: %q}}
hosts:
  - {names: [crowded.test], origin: a, rules: [{when: {path: [/page]}, respond: {status: 200}}]}
  - {names: ["*"], origin: b}`, silent.Addr(), startOrigin(t).url)))
	n.program, n.args = "sh", []string{"-c", fmt.Sprintf(`ulimit -n %d && exec "$0" "$@"`, files), n.program, "serve", "--config", config}
	n.start(t)
	visitNeighbour := func(t *testing.T) {
		for range 5 {
			newIdleConnClient(t, n, false).get(must(dialForTest(t, n.http)))
		}
	}

	t.Run("visitors", func(t *testing.T) {
		for range files {
			_ = idleOverTLS(t, n, "crowded.test") // the last ones are refused
		}
		if metricSum(t, n, "edge_share_refused_total", `resource="connections"`) == 0 {
			t.Error("no connection was refused for its share")
		}
		visitNeighbour(t)
	})
	awaitMetric(t, n, 0, "edge_connections")

	var h2c http.Protocols
	h2c.SetUnencryptedHTTP2(true)
	transport := &http.Transport{Protocols: &h2c}
	defer transport.CloseIdleConnections()
	ctx, cancel := context.WithCancel(t.Context())
	var requests sync.WaitGroup
	defer requests.Wait()
	defer cancel()
	var refused atomic.Int64
	for i := range files {
		requests.Go(func() {
			req := must(http.NewRequestWithContext(ctx, http.MethodPost, "http://"+n.http, nil))
			req.Host = "crowded.test"
			if resp, err := transport.RoundTrip(req); err == nil {
				resp.Body.Close()
				refused.Add(1)
			}
		})
		eventually(t, "the request waits or is refused", func() bool {
			return i%16 != 0 || float64(refused.Load())+metricSum(t, n, "edge_handlers") > float64(i)
		})
	}
	if metricSum(t, n, "edge_origin_files_refused_total") == 0 {
		t.Error("no connection to the origin was refused")
	}
	visitNeighbour(t)
}
