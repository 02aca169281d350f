package main

import (
	"slices"
	"strings"
	"testing"

	"edgecdn/admin/view"
)

func TestTopShowsTheUplinkWhereItIsKnown(t *testing.T) {
	lastColumn := func(nodes ...view.Node) (cells []string) {
		var text strings.Builder
		w := newTableWriter(&text)
		printNodeTraffic(w, nodes, len(nodes))
		w.Flush()
		for line := range strings.Lines(text.String()) {
			fields := strings.Fields(line)
			cells = append(cells, fields[len(fields)-1])
		}
		return cells
	}
	known := view.Node{State: &view.State{UplinkLoad: new(0.9)}}
	unknown := view.Node{CPU: 0.5, State: &view.State{}}
	if got, want := lastColumn(known, unknown, view.Node{}), []string{"UPLINK", "90.0%", "-", "-"}; !slices.Equal(got, want) {
		t.Errorf("the last column is %q, want %q", got, want)
	}
	if got, want := lastColumn(unknown), []string{"CPU", "50.0%"}; !slices.Equal(got, want) {
		t.Errorf("without the key, the last column is %q, want %q", got, want)
	}
}
