package main

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestTrace(t *testing.T) {
	tr := newTrace(workloadObjects, workloadRequestsPerHalf)
	if len(tr.warmup) != workloadRequestsPerHalf || len(tr.measured) != workloadRequestsPerHalf {
		t.Fatalf("halves of %d and %d requests", len(tr.warmup), len(tr.measured))
	}
	requests, byRank, bytes := map[string]int{}, map[string]float64{}, int64(0)
	count := func(paths []string) (objects int) {
		for _, path := range paths {
			file, rank, _ := strings.Cut(path, "?n=")
			kB, _, _ := strings.Cut(file[strings.LastIndexByte(file, '/')+1:], "kB")
			byRank[rank]++
			if requests[path]++; requests[path] == 1 {
				size, _ := strconv.ParseInt(kB, 10, 64)
				bytes += 1000 * size
			}
		}
		return len(requests)
	}
	warm, all := count(tr.warmup), count(tr.measured)
	if tr.objects != all || len(byRank) != all || tr.requiredFetches != all-warm || tr.bytes != bytes {
		t.Errorf("%d objects, %d ranks, %d required, %d bytes; the paths have %d objects, %d new, %d bytes", tr.objects, len(byRank), tr.requiredFetches, tr.bytes, all, all-warm, bytes)
	}
	if mean := float64(bytes) / float64(all); math.Abs(mean-44_290) > 2000 {
		t.Errorf("mean size %.0f, want about 44290", mean)
	}
	if exponent := math.Log10(byRank["0"] / byRank["9"]); math.Abs(exponent-0.9) > 0.04 {
		t.Errorf("exponent %.2f, want about 0.9", exponent)
	}
	texts := 0
	for path := range requests {
		if strings.HasPrefix(path, "/text/") {
			texts++
		}
	}
	if part := float64(texts) / float64(all); math.Abs(part-0.33) > 0.01 {
		t.Errorf("%.2f of the objects are text, want a third", part)
	}
	if !slices.Equal(newTrace(100, 100).measured, newTrace(100, 100).measured) {
		t.Error("the trace differs between runs")
	}
}

// The traces must fit on disk, or evictions would hide the cost of having more objects.
func TestTracesFitTheirDisks(t *testing.T) {
	for catalogue, diskGiB := range map[int]int64{workloadObjects: workloadDiskGiB, 10 * workloadObjects: workloadLargeDiskGiB} {
		if tr := newTrace(catalogue, workloadRequestsPerHalf); tr.bytes > diskGiB<<30*2/3 {
			t.Errorf("%d objects: %d bytes fill over two thirds of %d GiB", catalogue, tr.bytes, diskGiB)
		}
	}
}

func TestWarmupFillsTheSmallDisk(t *testing.T) {
	warmup := newTrace(workloadObjects, workloadRequestsPerHalf/2) // its two halves are the warm-up of the whole trace
	if warmup.bytes < workloadFullDiskGiB<<30*3/2 {
		t.Errorf("the warm-up stores %d bytes, want half as much again as %d GiB", warmup.bytes, workloadFullDiskGiB)
	}
}

func TestParseH2loadLog(t *testing.T) {
	got, err := parseH2loadLog("1798291000000001\t200\t1500\n1798291000000002\t-1\t7\n1798291000000003\t502\t9\n1798291000000004\t200\t250\tlater column\n")
	if want := []float64{1.5, 0.25}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	for _, bad := range []string{"1\t200\n", "1\tOK\t5\n"} {
		if got, err := parseH2loadLog(bad); err == nil {
			t.Errorf("%q: %v without an error", bad, got)
		}
	}
}

func TestWorkloadIsInTheManualAndNetworkBesideTheResults(t *testing.T) {
	servers := []*server{{name: "edge"}, {name: "nginx"}, {name: "Varnish"}}
	r := &result{Topic: "workload", Title: "Workload", Columns: (&benchmarkTopic{servers: servers}).columns(), Samples: map[string][]sample{}}
	tr := &workloadTrace{measured: make([]string, 100), requiredFetches: 16}
	tallies := map[string]*workloadTotals{
		"edge":    {samples: []sample{{Microseconds: 900}, {Microseconds: 120}, {Microseconds: 110}}, p99: []float64{4}, originRequests: 20},
		"nginx":   {samples: []sample{{Microseconds: 100}}, p99: []float64{8}, originRequests: 16, failed: 1},
		"Varnish": {samples: []sample{{Microseconds: 1}}, originRequests: 10, failed: 50},
	}
	r.addWorkload("", servers, tr, tallies)
	delete(tallies, "Varnish")
	r.addWorkload("10×: ", servers, tr, tallies)
	dir := t.TempDir()
	network := &result{Topic: "network", Title: "Network", Columns: []string{"case", "edge", "limit", "ratio", "to"}, Rows: [][]string{{"urgent", "1", "1", "1.00", "limit"}}}
	file := filepath.Join(dir, "page.md")
	if err := errors.Join(network.write(dir+"/network.json"), r.write(dir+"/workload.json"), generatePage(dir, file)); err != nil {
		t.Fatal(err)
	}
	text, _ := os.ReadFile(file)
	rest := string(text)
	for _, want := range []string{
		"|---|\n| whole node, CPU | **nginx 1.20** |\n| whole node, ten times", "| whole node, p99 | nginx 0.50 |\n| urgent",
		"## Workload", "| CPU per request, µs | 120 | 100 |  | 1.20 |  |", "| origin requests; 16 (16 %) required | 20 | 16 | 10 | 1.25 | 2.00 |",
		"| failed requests | 0 | 1 | 50 |  |  |", "| 10×: failed requests | 0 | 1 |  |  |  |",
	} {
		var found bool
		if _, rest, found = strings.Cut(rest, want); !found {
			t.Fatalf("%q is missing or out of order in\n%s", want, text)
		}
	}
	others, _ := os.ReadFile(filepath.Join(dir, othersFile))
	if strings.Contains(string(text), "## Network") || !strings.Contains(string(others), "## Network") {
		t.Errorf("want the network's table only in %s, which has\n%s", othersFile, others)
	}
}

// Plain directories stand in for the control group file systems.
func TestControlGroupVersions(t *testing.T) {
	for _, tt := range []struct {
		name                        string
		root                        []string
		limitFile, usageFile, usage string
	}{
		{"v1", []string{"memory", "cpuacct"}, "memory.limit_in_bytes", "cpuacct.usage", "3000000\n"},
		{"v2", []string{"cgroup.controllers"}, "memory.max", "cpu.stat", "usage_usec 3000\nuser_usec 2000\n"},
	} {
		root := t.TempDir()
		if _, err := newControlGroup(root, 1<<20); !errors.Is(err, errUnavailable) {
			t.Errorf("without control groups: %v", err)
		}
		for _, name := range tt.root {
			os.Mkdir(filepath.Join(root, name), 0o755)
		}
		g, err := newControlGroup(root, 1<<20)
		if err != nil {
			t.Fatal(tt.name, err)
		}
		os.WriteFile(filepath.Join(g[len(g)-1], tt.usageFile), []byte(tt.usage), 0o644)
		limit, _ := os.ReadFile(filepath.Join(g[0], tt.limitFile))
		if used, err := g.cpu(); err != nil || used != 3*time.Millisecond || string(limit) != "1048576" {
			t.Errorf("%s: limit %q, CPU %v, %v", tt.name, limit, used, err)
		}
	}
}
