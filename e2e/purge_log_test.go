package e2e

// These tests cover the purge log across restarts, upgrades and corruption.

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDamagedPurgeLogIsReported(t *testing.T) {
	t.Parallel()
	n, _ := startConfigured(t, `
data: "{data}"
server: {http: ["{http}"], https: []}
admin: {listen: "{admin}"}
origins: {o: {url: "`+countingOrigin(t).url+`"}}
hosts: [{names: ["*"], origin: o}]
`)
	for _, host := range []string{"damaged.example", "intact.example"} {
		if !n.purge(t, `{"hosts": ["`+host+`"]}`) {
			t.Fatal("not acknowledged")
		}
	}
	path := filepath.Join(n.dataDir, "purge", "0000000000000001.log")
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	noError(t, err)
	_, err = f.WriteAt([]byte("x"), int64(strings.Index(readText(t, path), "damaged.example")))
	noError(t, err)
	noError(t, f.Close())

	var list struct{ Purges []purgeReceipt }
	(&clusterNode{node: n, client: http.DefaultClient}).callAPI(t, "GET", "/v1/purges", "", &list)
	if status := n.statusText(t); len(list.Purges) != 1 || !strings.Contains(status, "the purge log is damaged") || metric(t, n, "edge_purge_log_damaged_entries") != 1 {
		t.Errorf("%d receipts, and the status is\n%s", len(list.Purges), status)
	}
	n.kill()
	n.start(t)
	if status := n.statusText(t); !strings.Contains(status, "so the cache was emptied") || metric(t, n, "edge_purge_log_lost_total") != 1 {
		t.Errorf("after a start, the status is\n%s", status)
	}
}

// Release e3fe6ce keeps its purge log ID across starts, and cannot read the messages that compare log
// positions.
func TestPurgesDuringUpgrade(t *testing.T) {
	old := releasedEdge(t, "e3fe6ce")
	t.Parallel()
	var nodes []*clusterNode
	for i := range 3 {
		nodes = append(nodes, &clusterNode{node: newNode(t), name: fmt.Sprint("n", i), listen: freeAddress(t), client: http.DefaultClient})
	}
	configureCluster(t, nodes, countingOrigin(t).url)
	for _, n := range nodes {
		n.program = filepath.Join(t.TempDir(), "edge")
		n.install(t, old)
		n.start(t)
		t.Cleanup(n.killAll)
	}
	// A new node empties its cache instead of replaying the purges from before it joined.
	awaitCluster(t, nodes)
	const emptied = "edge_purge_adopted_total"
	atJoin := map[string]float64{"n2 " + emptied: metric(t, nodes[2].node, emptied)} // the others restart, and count from 0
	var ids []string
	purgeOnEach := func() {
		for _, n := range nodes {
			eventuallyWithin(t, 4*waitTimeout, "a purge on "+n.name+" converges", func() bool {
				r, complete := n.purgeAndWait(t, `{"hosts": ["`+strings.ToLower(rand.Text())+`.example"]}`, "5s")
				if complete = complete && len(r.Nodes) == len(nodes); complete {
					ids = append(ids, r.ID)
				}
				return complete
			})
		}
	}
	for _, i := range []int{0, 0, 1, 0, 1} {
		purgeOnEach()
		nodes[i].install(t, filepath.Join(binDir, "edge"))
		nodes[i].restart(t)
	}
	purgeOnEach()
	for _, n := range nodes {
		for _, id := range ids {
			eventuallyWithin(t, 4*waitTimeout, n.name+" has the converged receipt "+id, func() bool {
				var r purgeReceipt
				return n.callAPI(t, "GET", "/v1/purges/"+id, "", &r) == 200 && r.Converged
			})
		}
		for _, series := range []string{emptied, "edge_purge_log_lost_total", "edge_purge_spread_damaged_total"} {
			if got, want := metric(t, n.node, series), atJoin[n.name+" "+series]; got != want {
				t.Errorf("%s: %s is %v, want %v", n.name, series, got, want)
			}
		}
	}
}
