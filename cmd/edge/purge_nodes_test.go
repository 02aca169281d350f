package main

import (
	"io"
	"strings"
	"testing"
	"time"

	"edgecdn/purge"
)

// The table shows each node's worst state and latest time across several purges.
func TestPurgeNodesTable(t *testing.T) {
	at := func(ms int) time.Time { return time.Date(2026, 11, 1, 12, 0, 0, ms*1e6, time.UTC) }
	var all purgeNodes
	all.add([]purge.Node{{Name: "fra", State: purge.Swept, At: at(1)}, {Name: "ams", State: purge.Applied, At: at(45)}, {Name: "gru", State: purge.Fenced, At: at(50)}, {Name: "nrt", State: purge.Unreachable}, {Name: "old", State: purge.Gone}})
	all.add([]purge.Node{{Name: "fra", State: purge.Applied, At: at(100)}, {Name: "ams", State: purge.Pending}, {Name: "nrt", State: purge.Applied, At: at(130)}})
	var out strings.Builder
	if err := all.print(&out); err != nil {
		t.Fatal(err)
	}
	const want = `
NODE  STATE        SINCE (NODE'S CLOCK)
ams   pending      -
fra   applied      2026-11-01 12:00:00.100 UTC
gru   fenced       2026-11-01 12:00:00.050 UTC
nrt   unreachable  -
old   gone         -
`
	if out.String() != want {
		t.Errorf("%s", &out)
	}
}

// The node table is printed with --wait, even after a timeout, but never with --json.
func TestPurgeWaitShowsNodes(t *testing.T) {
	for _, test := range []struct {
		wait, json, never, shown bool
	}{
		{true, false, false, true}, {true, false, true, true}, {false, false, false, false}, {true, true, false, false},
	} {
		n := startAdmin(t)
		n.purges.neverConverges = test.never
		var out, progress strings.Builder
		cmd := purgeCmd{All: true, Wait: test.wait, JSON: test.json, Timeout: 10 * time.Millisecond,
			Data: n.dataDir}
		if err := cmd.run(strings.NewReader(""), &out, &progress); (err != nil) != test.never {
			t.Errorf("%+v: %v", test, err)
		}
		if shown := strings.Contains(out.String(), "\nNODE  STATE  SINCE (NODE'S CLOCK)\nedge  swept  -\n"); shown != test.shown {
			t.Errorf("%+v: %s", test, &out)
		}
	}
}

func TestPurgeNamesTheNodesThatHaveLeft(t *testing.T) {
	var out strings.Builder
	printer := &receiptPrinter{waitForNodes: true, stdout: &out, progress: io.Discard}
	for _, left := range []string{`["n3"]`, `["n2", "n3"]`} {
		if err := printer.add([]byte(`{"nodes": [{"node": "n1", "state": "applied"}], "left": `+left+`}`), 1); err != nil {
			t.Fatal(err)
		}
	}
	if err := printer.close(); err != nil || !strings.Contains(out.String(), "1 of 1") || strings.Count(out.String(), "have left: n2, n3;") != 1 {
		t.Errorf("%v\n%s\nwant 1 of 1 nodes, and n2 and n3 named once", err, &out)
	}
}
