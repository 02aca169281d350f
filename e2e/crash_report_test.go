package e2e

import (
	"strings"
	"syscall"
	"testing"
)

func TestOnlyACrashIsReportedAsOne(t *testing.T) {
	t.Parallel()
	n := startEdge(t, startOrigin(t))
	status := func(args ...string) string {
		return edge(t, append([]string{"status", "--data", n.dataDir}, args...)...)
	}

	// A stop that was ordered, and is cut short while a download delays it.
	c := newClient(t, n, "h1")
	resp := must(c.Do(c.request(t, "GET", scriptedResponseTarget("size", "1MB", "chunks", "100", "chunk_delay", "300ms"), nil)))
	defer resp.Body.Close()
	n.signal(t, syscall.SIGTERM)
	eventually(t, "the drain begins", func() bool { return n.readyStatus() != 200 })
	n.kill()
	n.start(t)
	if got := status(); strings.Contains(got, "crash") {
		t.Errorf("want no crash after an ordered stop, got:\n%s", got)
	}

	n.kill()
	n.start(t)
	wantAll(t, status(), "the node started after a crash")
	wantAll(t, status("--since", "1h"), "the node started after a crash", "start of version")
}
