package history

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestProblemOfRelease012ContinuesUnderItsCode(t *testing.T) {
	const ofRelease012 = "record\t1\t600\t900\t0\t0\nproblem\t610\t700\tcritical\torigin web is down\ttimeout\n"
	reworded := Problem{
		Code: "origin-down", Subjects: []string{"web"}, Level: "critical", What: "no endpoint of web works",
		Since: utc(710), Until: utc(800),
	}
	written := record{span: span{600, 900}, problems: []Problem{reworded}}
	var all []Problem
	for _, text := range []string{ofRelease012, string(written.text())} {
		var r record
		if err := r.parse(text); err != nil {
			t.Fatal(err)
		}
		all = append(all, r.problems...)
	}
	want := []Problem{{
		Code: "origin-down", Subjects: []string{"web"}, Level: "critical", What: "origin web is down", Detail: "timeout",
		Since: utc(610), Until: utc(800),
	}}
	if diff := cmp.Diff(want, joinProblems(all)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
