package main

import (
	"strings"
	"testing"
	"time"

	"edgecdn/admin/history"
)

func TestUsageCSVHasNoFormulasAndNamesAbsentNodes(t *testing.T) {
	var out strings.Builder
	err := printUsageCSV(&out, &history.Report{Nodes: []history.Node{
		{Name: "-a", PeerBytes: 9, Hosts: []history.Host{{Name: "=1,\"\x1b\n;@x", Requests: 1, Bytes: 1 << 60}}},
		{Name: "b", Missing: "silent"},
		{Name: "c", RecordsSince: time.Date(2026, 12, 1, 9, 5, 0, 0, time.UTC)},
	}})
	const want = `since,until,node,host,requests,hits,status_4xx,status_5xx,bytes,peer_bytes,note
'-a,"'=1,""%1B%0A%3B@x",1,0,0,0,1152921504606846976,0,
'-a,,0,0,0,0,0,9,
b,,0,0,0,0,0,0,not included: silent
c,,0,0,0,0,0,0,no records before 2026-12-01 09:05 UTC
`
	if got := strings.ReplaceAll(out.String(), "0001-01-01T00:00:00Z,", ""); got != want || err != nil {
		t.Errorf("got %v\n%swant\n%s", err, got, want)
	}
}

func TestUsageForSomeHostsHasNoFigureForPeers(t *testing.T) {
	for want, origins := range map[string][]history.Origin{" -": nil, " 0 B": {}} {
		var out strings.Builder
		if err := printUsage(&out, &history.Report{Nodes: []history.Node{{Name: "a"}}, Origins: origins}); err != nil {
			t.Fatal(err)
		}
		_, nodes, _ := strings.Cut(out.String(), "TO PEERS\n")
		for _, row := range strings.Split(nodes, "\n")[:2] {
			if !strings.HasSuffix(row, want) {
				t.Errorf("got the row %q, want it to end with %q", row, want)
			}
		}
	}
}
