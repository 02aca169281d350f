package view

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestEveryKindOfProblemIsShown(t *testing.T) {
	streamDown := ProblemType{Code: "stream-down", Level: Critical, Area: AreaOrigins, Title: "stream NAME is down"}
	streamsDown := func(from, to int) (all []Problem) {
		for i := from; i < to; i++ {
			all = append(all, streamDown.Problem("", time.Time{}, fmt.Sprint("NAME", i)))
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

func TestEachNodeKeepsItsOwnDetail(t *testing.T) {
	for want, details := range map[string][]string{
		"x":                                  {"x", "x"},
		"on a: x; on b: y":                   {"x", "y"},
		"on a, c: x; 1; on b: y; 2; do this": {"x; 1; do this", "y; 2; do this", "x; 1; do this"},
		"on a: 1; on b: 2; on c: 3; 2 more on other nodes": {"1", "2", "3", "4", "5"},
	} {
		var responses []response
		for i, detail := range details {
			p := OriginDown.Problem(detail, time.Time{}, "web")
			responses = append(responses, response{Name: string(rune('a' + i)), Problems: []Problem{p}})
		}
		checkEqual(t, "detail", problemsOf(responses)[0].Detail, want)
	}
}

func TestProblemIsIdentifiedByItsCode(t *testing.T) {
	reworded := *OriginDown
	reworded.Title = "no endpoint of NAME works"
	seen := time.Now()
	current := reworded.Problem("", time.Time{}, "web")
	current.LastSeen = seen
	earlier := OriginDown.Problem("", time.Time{}, "web")
	merged := problemsOf([]response{
		{Name: "a", Problems: []Problem{earlier}},
		{Name: "b", Problems: []Problem{current}},
	})
	checkEqual(t, "problems", len(merged), 1)
	checkEqual(t, "identity", fmt.Sprint(merged[0].Code, merged[0].Subjects, merged[0].Nodes), "origin-down[web] [a b]")
	checkEqual(t, "last seen", merged[0].LastSeen.Equal(seen), true)
}

func TestOriginDownOnOneNodeNamesTheRemedy(t *testing.T) {
	down := []Problem{OriginDown.Problem("timeout", time.Time{}, "web")}
	a := response{Name: "a", Problems: down}
	b := response{Name: "b", Problems: down}
	healthy := response{Name: "c"}
	detail := func(responses ...response) string { return problemsOf(responses)[0].Detail }
	checkEqual(t, "one of two nodes", detail(a, healthy), "timeout; if other nodes reach it, run edge nodes out a")
	checkEqual(t, "two of three nodes", detail(a, b, healthy), "timeout")
	checkEqual(t, "a single node", detail(a), "timeout")
}
