package view

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestEveryKindOfProblemIsShown(t *testing.T) {
	streamsDown := func(from, to int) (all []Problem) {
		for i := from; i < to; i++ {
			all = append(all, Problem{Level: Critical, Area: "origins", What: "stream NAME is down"}.About(fmt.Sprint("NAME", i)))
		}
		return all
	}
	var ofOlderNode []Problem
	for i := range 150 {
		ofOlderNode = append(ofOlderNode, Problem{Level: Critical, Area: "origins", What: fmt.Sprint("old ", i)})
	}
	merged := problemsOf([]response{
		{Problems: MergeProblems(streamsDown(0, 10_000))},
		{Problems: MergeProblems(append(streamsDown(5, 500), Problem{Level: Warning, Area: "nodes", What: "the last reload was refused"}))},
		{Problems: ofOlderNode},
	})
	var got, want []string
	for _, p := range merged {
		got = append(got, p.What+"|"+p.Detail)
	}
	for i := range 10 {
		want = append(want, fmt.Sprintf("stream NAME%d is down|", i))
	}
	want = append(want, `more like "stream NAME is down"|at least 9990 not shown`)
	for _, p := range ofOlderNode[:100] {
		want = append(want, p.What+"|")
	}
	want = append(want, `more like "critical problem of origins"|at least 50 not shown`, "the last reload was refused|")
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(merged, MergeProblems(merged)); diff != "" {
		t.Errorf("merging again changed the list (-want +got):\n%s", diff)
	}
}

func TestOriginDownOnOneNodeNamesTheRemedy(t *testing.T) {
	down := []Problem{Problem{Level: Critical, What: "origin NAME is down", Detail: "timeout"}.About("web")}
	a := response{Member: Member{Name: "a"}, Problems: down}
	b := response{Member: Member{Name: "b"}, Problems: down}
	healthy := response{Member: Member{Name: "c"}}
	detail := func(responses ...response) string { return problemsOf(responses)[0].Detail }
	checkEqual(t, "one of two nodes", detail(a, healthy), "timeout; if other nodes reach it, run edge nodes out a")
	checkEqual(t, "two of three nodes", detail(a, b, healthy), "timeout")
	checkEqual(t, "a single node", detail(a), "timeout")
}
