package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"edgecdn/cache/purged"
	"edgecdn/purge"
)

// receiptWith returns a receipt from node a, on which the purge matched nothing, with the given other
// nodes.
func receiptWith(others ...purge.Node) *purge.Receipt {
	return &purge.Receipt{
		ID: purge.ID{15: 1}, Converged: true, Note: "nothing in this node's cache matched",
		Counts: purged.Count{MemoryCounted: true, Counted: true}, Nodes: append([]purge.Node{{Name: "a", State: purge.Swept}}, others...),
	}
}

func TestPurgeClaimsATotalOnlyIfAllNodesCounted(t *testing.T) {
	node := func(n purged.Count) purge.Node { return purge.Node{Name: "b", State: purge.Applied, Counts: &n} }
	swept := node(purged.Count{Memory: 2, Disk: 3, MemoryCounted: true, Counted: true})
	for want, r := range map[string]*purge.Receipt{
		"4|6|":       receiptWith(swept, swept),
		"3|about 3|": receiptWith(swept, node(purged.Count{Memory: 1, MemoryCounted: true})),
		"2|3|":       receiptWith(swept, purge.Node{Name: "c", State: purge.Gone}),

		"at least 2|unknown|no final count from c": receiptWith(swept, purge.Node{Name: "c", State: purge.Applied}),
		"at least 1|unknown|no final count from b": receiptWith(node(purged.Count{Memory: 1})),
		"0|0|nothing in any node's cache matched":  receiptWith(node(purged.Count{MemoryCounted: true, Counted: true})),

		"0|about 0|nothing in any node's memory matched; the disks have not been searched yet": receiptWith(node(purged.Count{MemoryCounted: true})),
	} {
		memory, disk, note := formatClusterCounts(r)
		if got := memory + "|" + disk + "|" + note; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// A busy node reports an unfinished count at first.
func TestPurgeWaitRepeatsItsRequestForCounts(t *testing.T) {
	var requests atomic.Int64
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b := purge.Node{Name: "b", State: purge.Applied}
		if r.URL.Query().Get("counts") == "all" {
			n := requests.Add(1)
			b.Counts = &purged.Count{Memory: n, MemoryCounted: n > 1, Counted: n > 1}
		}
		_ = json.NewEncoder(w).Encode(receiptWith(b))
	}))
	defer node.Close()
	c := purgeCmd{All: true, Wait: true, Timeout: time.Second, Admin: node.URL, Token: "x"}
	var out strings.Builder
	printer := &receiptPrinter{waitForNodes: true, countWaitLeft: time.Minute, stdout: &out, progress: &out}
	if err := c.purge(nil, printer); err != nil || printer.close() != nil {
		t.Fatal(err)
	}
	if !regexp.MustCompile(` 2 +0 +2 of 2\n`).MatchString(out.String()) || strings.Contains(out.String(), "nothing") {
		t.Error(out.String())
	}
}
