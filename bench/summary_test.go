package main

import "testing"

func TestSummaryMarksLosses(t *testing.T) {
	got := summary([]*result{
		{Topic: "http2", Columns: []string{"", "edge", "nginx"}, Rows: [][]string{{"1kB", "10.0", "40.0"}, {"10kB", "1", "1"}}},
		{Topic: "network", Columns: []string{"case", "edge", "limit", "to"}, Rows: [][]string{{"urgent", "300", "150", "limit"}}},
	})
	want := "| case | edge | compared with | ratio |\n|---|---|---|---|\n" +
		"| **urgent, ms** | 300 | limit 150 | **2.00** |\n" +
		"| 1 kB hit, HTTP/2, CPU µs | 10.0 | nginx 40.0 | 0.25 |\n"
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
