package history

import (
	"os/exec"
	"path/filepath"
	"testing"
	"time"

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

func TestHistoryOfRelease012Opens(t *testing.T) {
	data := t.TempDir()
	unpack := exec.Command("tar", "-C", data, "--no-same-owner",
		"-xzf", "../../e2e/testdata/released/0.12.tar.gz", "./history")
	if out, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	p := newProcess(t, filepath.Join(data, "history"))
	p.now = func() time.Time { return time.Date(2027, time.January, 9, 0, 0, 0, 0, time.UTC) }
	q := allTime()
	q.Since = p.now().Add(-day)
	q.Until = p.now()
	r := p.Report(t.Context(), q)
	check(t, "hosts", r.Hosts, []Host{{"a.test", Counts{Requests: 14, Hits: 3, Bytes: 6107}}})
	check(t, "origins", r.Origins, []Origin{{Name: "web", Requests: 11, Bytes: 2105070}})
	check(t, "clients", r.Top["client-bytes"], []Row{{Key: "127.0.0.1", Count: 6107}})
	check(t, "unreadable records", r.Nodes[0].Unreadable, 0)
	check(t, "events", len(r.Events), 2)
	if len(r.Problems) != 1 || r.Problems[0].What != "no ACME certificate for www.single.example" {
		t.Errorf("the problems are %+v, want the missing certificate", r.Problems)
	}
}
