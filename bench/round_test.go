package main

import (
	"fmt"
	"testing"
)

func TestOnlyMeasuredFiguresAreRounded(t *testing.T) {
	r := &result{Columns: []string{8: "ratio"}, Rows: [][]string{
		{"123456", "1144.4", "9.96", "1.01", "0.94", "5", "642 ms", "nginx", "1.14"},
		{"origin requests", "25952"},
	}}
	const want = "[[123456 1100 10 1.0 0.94 5 640 ms nginx 1.14] [origin requests 25952]]"
	if got := fmt.Sprint(r.rounded().Rows); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
