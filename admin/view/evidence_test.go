package view

import (
	"fmt"
	"testing"
	"time"

	"edgecdn/internal/reason"
)

func TestBurstOfHitsIsCountedExactly(t *testing.T) {
	runInCluster(t, func(t *testing.T, a, _, _ *testNode) {
		want := map[string]uint64{"a.test:8080/large": 500, "a.test:8080/medium": 30, "a.test:8080/small": 20}
		for _, path := range []string{"/large", "/medium", "/small"} {
			a.recordRequests(int(want["a.test:8080"+path]), request(Hit, path))
		}
		got := map[string]uint64{}
		for _, row := range a.IntervalRows(false) {
			if row.List == "requests" {
				got[row.Key] = row.Count
			}
		}
		checkEqual(t, "requests", got, want)
	})
}

// Failures have their own ring, so an old one outlasts the request that refuted it.
func TestRefutedCauseDoesNotReturn(t *testing.T) {
	runInCluster(t, func(t *testing.T, a, _, _ *testNode) {
		record := func(kind Kind, status int, target string) {
			time.Sleep(time.Millisecond) // in a synctest bubble
			r := request(kind, target)
			r.Start, r.Method, r.Status = time.Now(), "GET", status
			a.recordRequests(1, r)
		}
		record(Uncacheable, 500, "/page")
		checkEqual(t, "the error", a.LastFetch("a.test:8080", "/page").Reason.String(), reason.ServerError.String())
		record(Fetched, 200, "/page")
		checkEqual(t, "after the repair", a.LastFetch("a.test:8080", "/page").Status, 200)
		for i := range 3000 {
			record(Uncacheable, 200, fmt.Sprint("/", i))
		}
		checkEqual(t, "nothing is known", a.LastFetch("a.test:8080", "/page").At.IsZero(), true)
	})
}

func TestAbandonedRequestSaysSo(t *testing.T) {
	r := request(Fetched, "/slow")
	r.Status, r.Aborted = 0, true
	e := r.toEntry()
	checkEqual(t, "entry", e.Label()+": "+e.Why, "abandoned: the client gave up before the response")
}

func TestLatestEvidenceExplainsAURL(t *testing.T) {
	now := time.Now()
	unknown := NodeExplanation{Node: "a", Why: "not known", Reason: "uri-miss"}
	marked := NodeExplanation{Node: "b", Why: "no TTL", Reason: "no-freshness"}
	failed := NodeExplanation{Node: "c", Why: "status 500", Reason: "server-error", SeenAt: now, LastStatus: 500}
	failedLongAgo := failed
	failedLongAgo.SeenAt = now.Add(-time.Hour)
	for want, nodes := range map[string][]NodeExplanation{
		"status 500|status 500, as seen on c|status 500, as seen on c|status 500|": {unknown, marked, failed},
		"no TTL|no TTL, as seen on b|no TTL|status 500|":                           {unknown, marked, failedLongAgo},
	} {
		e := Explanation{Summary: unknown, Nodes: nodes}
		e.shareCause()
		got := e.Summary.Why + "|"
		for _, n := range e.Nodes {
			got += n.Why + "|"
		}
		checkEqual(t, "summary and nodes", got, want)
	}
}
