package main

import (
	"slices"
	"strings"
	"testing"
)

func TestOnlyACompletePageOverTheRightProtocolCounts(t *testing.T) {
	for report, want := range map[string][]float64{
		"RESULT 37 h3 512.5 1400":    {512.5, 1400},
		"RESULT 36 h3 512.5 1400":    nil,
		"RESULT 37 h2 512.5 1400":    nil,
		"RESULT 37 h3,h2 512.5 1400": nil,
		"Uncaught TypeError":         nil,
	} {
		got, err := readPageTimes(strings.NewReader("[ERROR:bus.cc] no bus\n[INFO:CONSOLE:4] \""+report+"\", source: page.html (4)\n"), 37, 3)
		if !slices.Equal(got, want) || (err == nil) != (want != nil) {
			t.Errorf("%s: got %v, error %v, want %v", report, got, err, want)
		}
	}
}

func TestVisitRowComparesOnlyTheMeasuredServers(t *testing.T) {
	columns := (&benchmarkTopic{servers: visitServers}).columns()
	rounds := map[string][]float64{viaEdge: {30, 10, 20}, viaNgtcp2: {10, 10, 90}, viaCaddy: {40, 50, 30}}
	got := visitRow(columns, "CPU", rounds)
	want := []string{"CPU", "20.0", "", "10.0", "40.0", "", "2.00", "0.50"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q under %q", got, want, columns)
	}
}
