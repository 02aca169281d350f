package node

import (
	"os"
	"regexp"
	"testing"

	"github.com/google/go-cmp/cmp"

	"edgecdn/admin"
	"edgecdn/origin"
)

func TestUnusedSeriesOfManySitesAreOmitted(t *testing.T) {
	var f sparseSeries
	var used, unused origin.Stats
	scrape := func(sites int) map[string]float64 {
		got := map[string]float64{}
		f.filter(sites, func(emit emitter) {
			emit.counter("edge_panics_total", "", 0)
			emit.origin("used", &used)
			emit.origin("unused", &unused)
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

// Prometheus misses the increase with which a series appears.
func TestAlertsOnOneEventUseSeriesThatStartAtZero(t *testing.T) {
	alerts, err := os.ReadFile("../deploy/prometheus/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	reference, err := os.ReadFile(metricsReference)
	if err != nil {
		t.Fatal(err)
	}
	counters := regexp.MustCompile(`(?:increase|rate)\((edge_\w+)`).FindAllStringSubmatch(string(alerts), -1)
	if len(counters) == 0 {
		t.Fatal("found no counters in the alerts, want some")
	}
	for _, m := range counters {
		row := string(regexp.MustCompile("(?m)^\\| `" + m[1] + "(\\{.*?\\})?`").Find(reference))
		if row == "" || regexp.MustCompile(`[{, ](origin|host)[,}]`).MatchString(row) {
			t.Errorf("an alert counts %s, whose row is %q, want a metric without the labels origin and host", m[1], row)
		}
	}
}
