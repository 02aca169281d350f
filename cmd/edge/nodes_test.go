package main

import (
	"strings"
	"testing"

	"edgecdn/admin"
)

func TestNodesInSaysWhoStaysGone(t *testing.T) {
	nodes := []admin.Node{
		{Name: "a", Site: "fra", Status: "alive"},
		{Name: "b", Site: "fra", Status: "dead", Gone: true},
		{Name: "c", Site: "sin", Status: "dead"},
	}
	for _, test := range []struct{ action, target, want string }{
		{"in", "a", "a is marked in on all nodes\n"},
		{"in", "b", "b is not running, so it stays gone: start it, and repeat this command\n"},
		{"in", "c", "c is marked in on all nodes\n"},
		{"in", "fra", "fra is marked in on all nodes\nb stays gone: while it is running, use edge nodes in b\n"},
		{"in", "sin", "sin is marked in on all nodes\n"},
		{"gone", "b", "b is marked gone on all nodes\n"},
	} {
		if got := nodeChangeResult(test.action, test.target, nodes); got != test.want {
			t.Errorf("edge nodes %s %s: got %q, want %q", test.action, test.target, got, test.want)
		}
	}
}

func TestNotesTellOverloadFromABrokenListener(t *testing.T) {
	for want, n := range map[string]admin.Node{
		"cannot reach its own h3 :443":                              {FailedProbes: []string{"h3 :443"}},
		"overloaded: refuses HTTP/3":                                {FailedProbes: []string{"h3 :443"}, Overloaded: true},
		"overloaded: refuses HTTP/3, cannot reach its own http :80": {FailedProbes: []string{"http :80", "h3 :443"}, Overloaded: true},
	} {
		if got := strings.Join(nodeNotes(&n), ", "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
