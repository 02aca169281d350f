package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"edgecdn/cluster"
	"edgecdn/config"
)

// After concurrent announcements, the last phase sent to the cluster is the node's actual phase.
func TestLastAnnouncedPhaseIsCurrent(t *testing.T) {
	r := &reloadableNode{t: t, file: filepath.Join(t.TempDir(), "edge.yaml")}
	r.write(fmt.Sprintf(`
node: a
data: %s
server: {http: ["127.0.0.1:0"], access_log: {format: off}}
admin: {listen: "127.0.0.1:0"}
cluster: {listen: "127.0.0.1:0", preset: local, secret_file: "%s"}
origins: {web: {url: "http://127.0.0.1:1"}}
hosts: [{names: ["*"], origin: web}]
`, t.TempDir(), filepath.Join(filepath.Dir(r.file), "secret")))
	if err := os.WriteFile(filepath.Join(filepath.Dir(r.file), "secret"), []byte("the secret of this test\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(r.file)
	if err != nil {
		t.Fatal(err)
	}
	n := startServing(t, cfg, r.file)
	for range 2000 {
		var both sync.WaitGroup
		for _, on := range []bool{true, false} {
			both.Go(func() {
				if err := n.setDrained(on); err != nil {
					t.Error(err)
				}
			})
			both.Go(n.announcePhase) // as purge replication does
		}
		both.Wait()
		want := cluster.Serving
		if n.state.drainedByOperator.Load() {
			want = cluster.Draining
		}
		if got := n.cluster.Self().Phase; got != want {
			t.Fatalf("told %v, is %v", got, want)
		}
	}
	n.state.setPhase(phaseDraining)
	if err := n.setDrained(false); err == nil || !strings.Contains(err.Error(), "the node is draining") {
		t.Errorf("undrain while the node stops: %v", err)
	}
}

// DNS may answer with a fenced node, so one that is not ready either must not be announced as fenced.
func TestFencedNodeIsJoiningUntilItIsReady(t *testing.T) {
	r := &reloadableNode{t: t, file: filepath.Join(t.TempDir(), "edge.yaml")}
	r.write(fmt.Sprintf(`
node: a
data: %s
server: {http: ["127.0.0.1:0"], access_log: {format: off}}
admin: {listen: "127.0.0.1:0"}
cluster: {listen: "127.0.0.1:0", seeds: ["127.0.0.1:1"], secrets: [0123456789abcdef]}
hosts: [{names: [www.example.com], origin: published}]
`, t.TempDir()))
	cfg, err := config.Load(r.file)
	if err != nil {
		t.Fatal(err)
	}
	t.Run("the first start is not fenced", func(t *testing.T) { startServing(t, cfg, r.file) })
	n := startServing(t, cfg, r.file)
	n.announcePhase()
	phase := n.cluster.Self().Phase
	if n.sitesNotReadyReason() == "" {
		t.Skip("the machine is so slow that the node has already given up waiting for its seed")
	}
	if fence := n.fenceStatus(); fence == nil || phase != cluster.Joining {
		t.Errorf("the node has the fence %v and is announced as %v, want a fence and joining", fence, phase)
	}
}
