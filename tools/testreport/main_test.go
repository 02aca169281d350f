package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestSummary(t *testing.T) {
	for _, tt := range []struct {
		name, events, want string
		wantPassed         bool
	}{
		{"passed", `
{"Action":"output","Package":"p","Test":"TestA","Output":"    a_test.go:1: a log line\n"}
{"Action":"pass","Package":"p","Test":"TestA","Elapsed":2}
{"Action":"output","Package":"p","Test":"TestB","Output":"    b_test.go:1: SKIPPED: no curl\n"}
{"Action":"skip","Package":"p","Test":"TestB"}
{"Action":"pass","Package":"p","Test":"TestC/part","Elapsed":5}
{"Action":"pass","Package":"p","Test":"TestC","Elapsed":7}
{"Action":"output","Package":"p","Output":"PASS\n"}
{"Action":"output","Package":"p","Output":"ok p\n"}
{"Action":"pass","Package":"p"}`,
			"SKIPPED: TestB: no curl\nok p\nThe slowest tests:\n     7 s  p TestC\n     2 s  p TestA\n", true},
		{"failed subtest", `
{"Action":"output","Package":"p","Test":"TestA/x","Output":"=== RUN   TestA/x\n"}
{"Action":"output","Package":"p","Test":"TestA/x","Output":"    got 1, want 2\n"}
{"Action":"fail","Package":"p","Test":"TestA/x"}
{"Action":"output","Package":"p","Test":"TestA","Output":"--- FAIL: TestA\n"}
{"Action":"fail","Package":"p","Test":"TestA"}
{"Action":"fail","Package":"p"}`,
			"    got 1, want 2\n--- FAIL: TestA\n", false},
		{"error above logs", `
{"Action":"output","Package":"p","Test":"TestA/x","Output":"    got 1,\n","OutputType":"error"}
{"Action":"output","Package":"p","Test":"TestA/x","Output":"        want 2\n","OutputType":"error-continue"}
{"Action":"output","Package":"p","Test":"TestA","Output":"    a log line\n"}
{"Action":"output","Package":"p","Test":"TestA","Output":"--- FAIL: TestA\n","OutputType":"frame"}
{"Action":"fail","Package":"p","Test":"TestA"}
{"Action":"fail","Package":"p"}`,
			"    got 1,\n        want 2\n    a log line\n--- FAIL: TestA\n    got 1,\n        want 2\n", false},
		{"timeout", `
{"Action":"output","Package":"q","Test":"TestOther","Output":"still running\n"}
{"Action":"output","Package":"p","Test":"TestA","Output":"panic: test timed out\n"}
{"Action":"fail","Package":"p"}`,
			"--- UNFINISHED: TestA\npanic: test timed out\n", false},
		{"build error", `
not JSON
{"Action":"build-output","Output":"a.go:1: undefined: x\n"}
{"Action":"build-fail"}`,
			"not JSON\na.go:1: undefined: x\n", false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var out strings.Builder
			passed := summarize(strings.NewReader(tt.events[1:]), &out)
			if passed != tt.wantPassed || out.String() != tt.want {
				t.Errorf("got %v and\n%s\nwant %v and\n%s", passed, &out, tt.wantPassed, tt.want)
			}
		})
	}
}

func TestOnlyTheSlowestAreListed(t *testing.T) {
	var events, out strings.Builder
	for i := range 30 {
		fmt.Fprintf(&events, `{"Action":"pass","Package":"p","Test":"Test%d","Elapsed":%[1]d}`+"\n", i+1)
	}
	summarize(strings.NewReader(events.String()), &out)
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")[1:]
	if len(lines) != slowestCount || !strings.HasSuffix(lines[0], "Test30") {
		t.Errorf("got\n%s\nwant %d tests, beginning with Test30", &out, slowestCount)
	}
}
