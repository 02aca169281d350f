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
