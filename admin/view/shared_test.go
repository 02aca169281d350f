package view

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestSharedFetchesCountAsCached(t *testing.T) {
	runInCluster(t, func(t *testing.T, a, _, _ *testNode) {
		for version := range 40 {
			r := request(Fetched, fmt.Sprint("/live.m3u8?_HLS_msn=", version))
			a.recordRequests(1, r)
			r.Shared, r.Fetch.SharedWith = true, "another"
			a.recordRequests(9, r)
		}
		row := a.Overview(t.Context(), OverviewQuery{Lists: []string{"fetches"}}).Top["fetches"][0]
		checkEqual(t, "hit and shared ratios", []float64{row.HitRatio, row.SharedRatio}, []float64{0, .9})
		checkEqual(t, "advice", row.Why, "concurrent requests share each fetch")
		synctest.Sleep(2 * time.Second)
		o := a.Overview(t.Context(), OverviewQuery{})
		checkEqual(t, "ratios of the cluster and the node", []float64{o.HitRatio, o.SharedRatio, o.Nodes[0].SharedRatio}, []float64{0, .9, .9})
		checkEqual(t, "fetched and shared", []uint64{sum(o.Series["fetched"]), sum(o.SharedSeries["fetched"])}, []uint64{400, 360})
	})
}
