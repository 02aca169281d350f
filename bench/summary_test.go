package main

import (
	"strings"
	"testing"
)

func TestSummaryMarksLosses(t *testing.T) {
	got := summary([]*result{
		{Topic: "http2", Columns: []string{"", "edge", "nginx", "ratio to nginx"}, Rows: [][]string{{"1kB", "10.0", "40.0", "0.25"}, {"10kB", "1", "1", "1.00"}}},
		{Topic: "network", Columns: []string{"case", "edge", "limit", "ratio", "to"}, Rows: [][]string{{"urgent", "300", "150", "2.00", "limit"}}},
	})
	want := "| case | edge | compared with | ratio |\n|---|---|---|---|\n" +
		"| **urgent, ms** | 300 | limit 150 | **2.00** |\n" +
		"| 1 kB hit, HTTP/2, CPU µs | 10.0 | nginx 40.0 | 0.25 |\n"
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestSummaryHasRatioOfUnroundedValues(t *testing.T) {
	idle := &benchmarkTopic{servers: []*server{{name: "edge"}, {name: "nginx"}}}
	got := summary([]*result{{Topic: "idle", Columns: idle.columns(), Rows: [][]string{formatRow("without TLS", "%.0f", []float64{91.8, 4.8})}}})
	if want := "| 92 | nginx 5 | **19.12** |"; !strings.Contains(got, want) {
		t.Errorf("no %q in\n%s", want, got)
	}
}
