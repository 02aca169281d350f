package view

import (
	"fmt"
	"testing"
)

func TestErrorsFadeAfterTenSeconds(t *testing.T) {
	var h history
	for second := range 30 {
		errors := 6 * uint64(min(second, 1))
		h.add(func(host func(string, HostCounters)) Counters {
			for i := range shownPerKindMax + 2 {
				host(fmt.Sprint(i, ".test"), HostCounters{Requests: errors, Errors: errors})
			}
			return Counters{}
		}, new(recorder))
		for _, p := range h.errorProblems() {
			checkEqual(t, fmt.Sprintf("%s is fading after %d s", p.What, second), p.Fading, second > 10)
		}
	}
	checkEqual(t, "problems, with the summary", len(h.errorProblems()), shownPerKindMax+1)
}

func TestProblemFadesOnlyIfItDoesOnAllNodes(t *testing.T) {
	merged := MergeProblems([]Problem{{What: "a", Fading: true}, {What: "a"}, {What: "a", Fading: true}})
	checkEqual(t, "fading", merged[0].Fading, false)
}
