// Testreport reads the output of go test -json. It prints what go test would print, the tests that were
// skipped for lack of something, and the slowest tests. It repeats a failed test's first errors below its
// logs. It exits with 1 if anything failed.
package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
)

const (
	slowestCount  = 20
	errorLinesMax = 20 // repeated for each failed test
)

// An event is one line of go test -json; see go doc test2json.
type event struct {
	Action     string
	Package    string
	Test       string
	Output     string
	OutputType string  // since Go 1.27
	Elapsed    float64 // in seconds
}

// A test is a top-level test, including its subtests.
type test struct{ pkg, name string }

type timing struct {
	test
	seconds float64
}

type report struct {
	out        io.Writer
	running    map[test]*strings.Builder // their output so far
	errorLines map[test][]string         // the first ones of running tests
	timings    []timing
	failed     bool
}

func main() {
	if !summarize(os.Stdin, os.Stdout) {
		os.Exit(1)
	}
}

// summarize copies a summary of events to out, and reports whether all packages passed.
func summarize(events io.Reader, out io.Writer) bool {
	r := report{out: out, running: map[test]*strings.Builder{}, errorLines: map[test][]string{}}
	lines := bufio.NewScanner(events)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		var e event
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			e = event{Action: "output", Output: lines.Text() + "\n"}
		}
		if e.Test == "" {
			r.addPackageEvent(e)
		} else {
			r.addTestEvent(e)
		}
	}
	if err := lines.Err(); err != nil {
		fmt.Fprintln(out, "testreport:", err)
		return false
	}
	r.printSlowest()
	return !r.failed
}

func (r *report) addPackageEvent(e event) {
	switch e.Action {
	case "output", "build-output":
		if e.Output != "PASS\n" && !strings.HasSuffix(e.Output, "[no test files]\n") {
			fmt.Fprint(r.out, e.Output)
		}
	case "fail", "build-fail":
		r.failed = true
		r.printUnfinished(e.Package)
	}
}

func (r *report) addTestEvent(e event) {
	name, _, isSubtest := strings.Cut(e.Test, "/")
	t := test{e.Package, name}
	if r.running[t] == nil {
		r.running[t] = new(strings.Builder)
	}
	if e.Action == "output" {
		r.addOutput(t, e)
		return
	}
	hasEnded := e.Action == "pass" || e.Action == "fail" || e.Action == "skip"
	if isSubtest || !hasEnded {
		return
	}
	if e.Action == "fail" {
		fmt.Fprint(r.out, r.running[t])
		fmt.Fprint(r.out, strings.Join(r.errorLines[t], ""))
	}
	delete(r.running, t)
	delete(r.errorLines, t)
	r.timings = append(r.timings, timing{t, e.Elapsed})
}

func (r *report) addOutput(t test, e event) {
	line := strings.TrimSpace(e.Output)
	if _, why, ok := strings.Cut(line, "SKIPPED: "); ok {
		fmt.Fprintf(r.out, "SKIPPED: %s: %s\n", e.Test, why)
	}
	if !strings.HasPrefix(line, "=== ") && !strings.HasPrefix(line, "--- PASS") {
		r.running[t].WriteString(e.Output)
	}
	isError := e.OutputType == "error" || e.OutputType == "error-continue"
	if isError && len(r.errorLines[t]) < errorLinesMax {
		r.errorLines[t] = append(r.errorLines[t], e.Output)
	}
}

// printUnfinished prints the output of the tests that a crash or a timeout has interrupted.
func (r *report) printUnfinished(pkg string) {
	byName := func(a, b test) int { return cmp.Compare(a.name, b.name) }
	for _, t := range slices.SortedFunc(maps.Keys(r.running), byName) {
		if t.pkg == pkg && r.running[t].Len() > 0 {
			fmt.Fprintf(r.out, "--- UNFINISHED: %s\n%s", t.name, r.running[t])
		}
	}
}

func (r *report) printSlowest() {
	slices.SortStableFunc(r.timings, func(a, b timing) int { return cmp.Compare(b.seconds, a.seconds) })
	for i, t := range r.timings {
		if i == slowestCount || t.seconds < 1 {
			return
		}
		if i == 0 {
			fmt.Fprintln(r.out, "The slowest tests:")
		}
		fmt.Fprintf(r.out, "%6.0f s  %s %s\n", t.seconds, t.pkg, t.name)
	}
}
