package view

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestIntervalKeepsAnEarlyBurstAndEveryLargeResponse(t *testing.T) {
	runInCluster(t, func(t *testing.T, a, _, _ *testNode) {
		a.recordRequests(500, request(Fetched, "/burst?token=secret"))
		a.recordRequests(50000, request(Hit, "/popular")) // few hits are sampled now
		large := request(Hit, "/large")
		large.Bytes = 200 << 20
		a.recordRequests(1, large)
		for i := range 2900 {
			a.recordRequests(1, request(Fetched, fmt.Sprint("/", i)))
			time.Sleep(time.Second / 10) // in a synctest bubble
		}
		rows := a.IntervalRows(false)
		for _, want := range []IntervalRow{
			{"requests", "*.test", "a.test:8080", "a.test:8080/burst", "http", "", 500},
			{"bytes", "*.test", "a.test:8080", "a.test:8080/large", "http", "", 200 << 20},
		} {
			checkEqual(t, fmt.Sprint("has ", want), slices.Contains(rows, want), true)
		}
		checkEqual(t, "rows at the end", a.IntervalRows(true), rows)
		checkEqual(t, "rows of the next interval", a.IntervalRows(false), nil)
	})
}
