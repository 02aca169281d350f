package main

import (
	"strings"
	"testing"
)

func TestSummaryMarksLosses(t *testing.T) {
	got := summary([]*result{
		{Topic: "http2", Columns: []string{"", "edge", "nginx", "ratio to nginx"}, Rows: [][]string{{"1kB", "10.0", "40.0", "0.25"}, {"10kB", "1", "1", "1.00"}}},
		{Topic: "miss", Columns: []string{"", "edge", "nginx", "Traffic Server", "ratio to nginx", "ratio to Traffic Server"},
			Rows: [][]string{{"1kB", "2", "2", "1", "1.00", "2.00"}}},
		{Topic: "visits", Columns: []string{"", "edge", "ngtcp2", "ratio"}, Rows: [][]string{{"ready, 4G, HTTP/3", "1", "2", "0.50"}}},
		{Topic: "network", Columns: []string{"case", "edge", "limit", "ratio", "to"}, Rows: [][]string{{"urgent", "300", "150", "2.00", "limit"}}},
	})
	want := "| case | edge's ratio to |\n|---|---|\n" +
		"| page ready, 4G, HTTP/3 | ngtcp2 0.50 |\n" +
		"| urgent | **limit 2.00** |\n" +
		"| 1 kB hit, HTTP/2, CPU | nginx 0.25 |\n" +
		"| 1 kB stored miss, CPU | nginx 1.00, **Traffic Server 2.00** |\n"
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestSummaryHasRatioOfUnroundedValues(t *testing.T) {
	idle := &benchmarkTopic{servers: []*server{{name: "edge"}, {name: "nginx"}}}
	got := summary([]*result{{Topic: "idle", Columns: idle.columns(), Rows: [][]string{formatRow("without TLS", "%.0f", []float64{91.8, 4.8})}}})
	if want := "| **nginx 19.12** |"; !strings.Contains(got, want) {
		t.Errorf("no %q in\n%s", want, got)
	}
}
