package e2e

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The default connection limit may exceed the limit on open files. Idle clients must not take the
// last files from origin connections and the admin API.
func TestClientsLeaveSomeOpenFiles(t *testing.T) {
	const files = 256
	n := newNode(t)
	n.program, n.args = "sh", []string{"-c", `ulimit -n 256 && exec "$0" "$@"`, n.program,
		"serve", "--origin", startOrigin(t).url, "--http", n.http, "--https", n.https, "--admin", n.admin, "--data", n.data}
	n.start(t)
	established := sure(net.Dial("tcp", n.http))
	defer established.Close()
	for range files {
		if idle, err := net.Dial("tcp", n.http); err == nil { // a refusal can be that fast
			defer idle.Close()
		}
	}
	eventually(t, "edge status names the limit", func() bool {
		return strings.Contains(edge(t, "status", "--data", n.data), "connections are refused: too many files are open")
	})
	idleClient(t, n, false).ask(established) // a miss
	if !n.purge(t, `{"all": true}`) {
		t.Error("a purge failed")
	}
	if open, failures := count(t, n, "edge_connections"), count(t, n, "edge_accept_failures_total"); open < files*2/3 || failures > 0 {
		t.Errorf("%v connections are open, and accepting failed %v times", open, failures)
	}
}

func TestStreamsLeaveSomeOpenFiles(t *testing.T) {
	const files = 256
	for network, key := range map[string]string{"tcp": "listen", "udp": "udp"} {
		t.Run(network, func(t *testing.T) {
			// The endpoint is silent, so sessions stay open.
			n, front, back := newNode(t), address(t), address(t)
			defer sure(net.Listen("tcp", back)).Close()
			defer sure(net.ListenPacket("udp", back)).Close()
			config := filepath.Join(t.TempDir(), "edge.yaml")
			writeFile(t, config, n.fill(fmt.Sprintf(`
data: "{data}"
server: {http: ["{http}"], https: ["{https}"]}
admin: {listen: "{admin}"}
streams: {s: {%s: [%q], endpoints: [{address: %q}]}}`, key, front, back)))
			n.program, n.args = "sh", []string{"-c", `ulimit -n 256 && exec "$0" "$@"`, n.program, "serve", "--config", config}
			n.start(t)
			eventually(t, "sessions are refused", func() bool {
				for range files / 8 {
					if c, err := net.Dial(network, front); err == nil { // a refusal can be that fast
						t.Cleanup(func() { c.Close() })
						c.Write([]byte("hello"))
					}
				}
				return count(t, n, "edge_stream_refused_total", `reason="resources"`) > files/8
			})
			eventually(t, "half of the reserve is free", func() bool {
				return len(sure(os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.cmd.Process.Pid)))) <= files-files/32
			})
			if !n.purge(t, `{"all": true}`) {
				t.Error("a purge failed")
			}
			if open := count(t, n, "edge_stream_sessions"); open == 0 {
				t.Error("no session is open")
			}
		})
	}
}
