package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// store.go runs the Go benchmarks of cache/store and formats the results as a table.

// storeBenchmarks lists the benchmarks to run, in the order of the table.
var storeBenchmarks = []string{
	"MemoryLookup", "MemoryFill", "MemoryEvict", "MemoryRemove100k",
	"DiskIndexGet", "SeenFilter", "DiskRead", "DiskSend", "DiskWrite", "DiskRemove", "DiskStart",
}

// measureStore runs each benchmark rounds times and returns the medians.
func measureStore(ctx context.Context, rounds int) (*result, error) {
	pattern := "^Benchmark(" + strings.Join(storeBenchmarks, "|") + ")$"
	args := []string{"test", "-run", "^$", "-bench", pattern, "-benchmem", "-count", strconv.Itoa(rounds), "-timeout", "30m", "./cache/store"}
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go test -bench: %w\n%s", err, out)
	}
	r := storeResult(rounds)
	r.Rows = benchmarkRows(out)
	return r, nil
}

func storeResult(rounds int) *result {
	return &result{
		Topic: "store", Title: "Go benchmarks of the store",
		Text: fmt.Sprintf("Median of %d runs, per operation. Lookups choose among 100,000 objects, with a Zipf or an even distribution. "+
			"`DiskIndexGet` searches 10 million entries and misses half the time. The index takes 16 bytes per object or slice in tables that are 75 to 95 %% full; "+
			"B/object adds the admission filters, 2.5 bytes per 64 KiB of disk budget. `DiskStart` opens a million objects. "+
			"`DiskRead` and `DiskSend` (sendfile) are verified 100 kB hits from the page cache.", rounds),
		Date: time.Now().UTC().Format(time.DateOnly), Command: "make bench-store", Machine: describeMachine(), Load: loadAverage(),
		Columns: []string{"benchmark", "time", "CPU", "allocated", "allocations", "more"},
	}
}

// benchmarkRows converts the output of go test -bench to table rows.
func benchmarkRows(out []byte) [][]string {
	var names []string
	measured := map[string]map[string][]float64{}
	procs := regexp.MustCompile(`-\d+$`)
	for line := range bytes.Lines(out) {
		fields := strings.Fields(string(line))
		if len(fields) < 4 || !strings.HasPrefix(fields[0], "Benchmark") {
			continue
		}
		name := procs.ReplaceAllString(strings.TrimPrefix(fields[0], "Benchmark"), "")
		if measured[name] == nil {
			names = append(names, name)
			measured[name] = map[string][]float64{}
		}
		for i := 2; i+1 < len(fields); i += 2 {
			if v, err := strconv.ParseFloat(fields[i], 64); err == nil {
				measured[name][fields[i+1]] = append(measured[name][fields[i+1]], v)
			}
		}
	}
	slices.SortStableFunc(names, func(a, b string) int { return benchmarkIndex(a) - benchmarkIndex(b) })
	var rows [][]string
	for _, name := range names {
		rows = append(rows, benchmarkRow(name, measured[name]))
	}
	return rows
}

func benchmarkIndex(name string) int {
	subject, _, _ := strings.Cut(name, "/")
	return slices.Index(storeBenchmarks, subject)
}

func benchmarkRow(name string, m map[string][]float64) []string {
	takeMedian := func(unit string) (float64, bool) {
		v := slices.Sorted(slices.Values(m[unit]))
		delete(m, unit)
		if len(v) == 0 {
			return 0, false
		}
		return v[len(v)/2], true
	}
	row := []string{name}
	for _, unit := range []string{"ns/op", "cpu-ns/op"} {
		v, ok := takeMedian(unit)
		if !ok {
			row = append(row, "")
			continue
		}
		row = append(row, formatNanoseconds(v))
	}
	for _, unit := range []string{"B/op", "allocs/op"} {
		v, ok := takeMedian(unit)
		if !ok {
			row = append(row, "")
			continue
		}
		row = append(row, strconv.FormatFloat(v, 'f', 0, 64))
	}
	var more []string
	for unit := range m {
		v, _ := takeMedian(unit)
		more = append(more, strconv.FormatFloat(v, 'f', 1, 64)+" "+unit)
	}
	slices.Sort(more)
	return append(row, strings.Join(more, ", "))
}

// formatNanoseconds formats a duration with three significant digits.
func formatNanoseconds(v float64) string {
	for _, unit := range []string{"ns", "µs", "ms"} {
		if v < 999.5 { // more would round to 1e+03
			return strconv.FormatFloat(v, 'g', 3, 64) + " " + unit
		}
		v /= 1000
	}
	return strconv.FormatFloat(v, 'g', 3, 64) + " s"
}
