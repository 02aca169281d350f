package metrics

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"edgecdn/admin"
	"edgecdn/origin"
)

func TestUnusedSeriesOfManySitesAreOmitted(t *testing.T) {
	var f SparseSeries
	var used, unused origin.Stats
	scrape := func(sites int) map[string]float64 {
		got := map[string]float64{}
		f.Filter(sites, func(emit Emitter) {
			emit.Counter("edge_panics_total", "", 0)
			emit.Origin("used", &used)
			emit.Origin("unused", &unused)
		}, func(s admin.Sample) {
			for _, l := range s.Labels {
				s.Name += " " + l.Value
			}
			got[s.Name] = s.Value
		})
		return got
	}
	used.Requests.Add(1)
	for _, active := range []int64{1, 0, 0} {
		used.Active.Store(active)
		want := map[string]float64{"edge_panics_total": 0, "edge_origin_requests_total used": 1, "edge_origin_active used": float64(active)}
		if diff := cmp.Diff(want, scrape(denseSitesMax+1)); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	}
	if _, ok := scrape(denseSitesMax)["edge_origin_requests_total unused"]; !ok {
		t.Error("a node with few sites omits a zero counter, want it exported")
	}
}
