package node

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/admin/history"
	"edgecdn/origin"
)

func TestOriginUsageOutlastsARemoval(t *testing.T) { synctest.Test(t, testOriginUsageOutlastsARemoval) }

func testOriginUsageOutlastsARemoval(t *testing.T) {
	var u originUsage
	want := func(what string, reset bool, want ...history.Origin) {
		t.Helper()
		if got := u.traffic(reset); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", what, got, want)
		}
	}
	first, second := new(origin.Stats), new(origin.Stats)
	u.follow(maps.All(map[string]*origin.Stats{"app": first}))
	first.Requests.Add(2)
	first.BytesReceived.Add(100)
	u.follow(maps.All(map[string]*origin.Stats{"app": second})) // it was removed, and added again
	want("a query", false, history.Origin{Name: "app", Requests: 2, Bytes: 100})
	want("the first record", true, history.Origin{Name: "app", Requests: 2, Bytes: 100})
	want("a paused download", true)
	first.ConnectionsOpen.Add(1)
	<-time.After(2 * removedOriginFollowedFor)
	u.follow(maps.All(map[string]*origin.Stats{"app": second}))
	want("a silent stream", true)
	first.BytesReceived.Add(7)
	first.ConnectionsOpen.Add(-1)
	want("the end of the stream", true, history.Origin{Name: "app", Bytes: 7})
	second.Requests.Add(1)
	want("the new counters", true, history.Origin{Name: "app", Requests: 1})
	if len(u.origins) != 1 {
		t.Errorf("%d origins are followed, want only the configured one", len(u.origins))
	}
}
