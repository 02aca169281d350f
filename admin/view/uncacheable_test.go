package view

import (
	"fmt"
	"testing"
)

func TestUncacheableResponsesAreCountedByHostAndReason(t *testing.T) {
	n := &testNode{View: New(Config{})}
	for i := range 3000 { // more than are sampled
		r := request(Uncacheable, "/")
		r.Host = fmt.Sprint("client-", i, ".test")
		n.recordRequests(1, r)
		r.Fetch.UncacheableReason = fmt.Sprint("token-of-a-newer-node-", i)
		n.recordRequests(1, r)
	}
	failed, abandoned := request(Uncacheable, "/"), request(Uncacheable, "/")
	failed.Status, abandoned.Status = 502, 0
	for _, r := range []Request{failed, abandoned, request(Hit, "/"), request(Fetched, "/"), request(Local, "/")} {
		n.recordRequests(1, r)
	}
	checkEqual(t, "counts", n.Uncacheable(map[string]bool{"*.test": true}), map[HostReason]uint64{{"*.test", "private"}: 3000, {"*.test", "other"}: 3000})

	r := request(Uncacheable, "/?a=1")
	checkEqual(t, "allocations", testing.AllocsPerRun(10, func() { n.Record(&r.Summary, func() Request { return r }) }), 0)
}

func TestUncacheableSeriesAreLimited(t *testing.T) {
	n, configured := &testNode{View: New(Config{})}, map[string]bool{}
	r := request(Uncacheable, "/")
	for i := range uncacheableMax + 50 {
		r.Route = fmt.Sprint(i, ".test")
		configured[r.Route] = true
		n.recordRequests(1, r)
	}
	counts := n.Uncacheable(configured)
	checkEqual(t, "series", len(counts), uncacheableMax+1)
	checkEqual(t, "beyond the limit", counts[HostReason{"other", "private"}], 50)

	n.Uncacheable(nil) // a reload has removed the hosts
	n.recordRequests(1, r)
	checkEqual(t, "after a reload", n.Uncacheable(configured), map[HostReason]uint64{{"other", "private"}: 50, {r.Route, "private"}: 1})
}
