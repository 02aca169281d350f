package node

import "testing"

func TestNodeIsColdAfterLosingItsCache(t *testing.T) {
	dir := t.TempDir()
	var first, second coldStart
	first.open(dir)
	for _, step := range []struct {
		objects int64
		want    bool
	}{{0, false}, {3, false}, {0, false}, {1, false}} {
		if got := first.isCold(step.objects); got != step.want {
			t.Errorf("a node with %d objects: cold %v", step.objects, got)
		}
	}
	second.open(dir)
	if !second.isCold(0) {
		t.Error("a node that starts without what it had is not cold")
	}
	if second.isCold(1) || second.isCold(0) {
		t.Error("a node that has stored something since is cold")
	}
	var third coldStart
	third.open(t.TempDir())
	if third.isCold(0) {
		t.Error("a new node is cold")
	}
}
