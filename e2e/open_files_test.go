package e2e

import (
	"net"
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
