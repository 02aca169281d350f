package admin

import "testing"

func TestRemovingTheLastNodeFromDNSWarns(t *testing.T) {
	nodes := []Node{
		{Name: "fra-1", Site: "fra", Status: "alive"}, {Name: "fra-2", Site: "fra", Status: "alive"},
		{Name: "iad-1", Site: "iad", Status: "alive", Out: true}, {Name: "sin-1", Site: "sin", Status: "left"},
	}
	for change, want := range map[NodeChange]int{
		{Action: "out", Target: "fra"}: 1, {Action: "out", Target: "fra-1"}: 0, {Action: "in", Target: "fra"}: 0,
	} {
		if got := change.warnings(nodes); len(got) != want {
			t.Errorf("%v: got %q, want %d warnings", change, got, want)
		}
	}
}
