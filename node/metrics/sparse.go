package metrics

// sparse.go keeps the scrape of a node with many sites short.

import (
	"slices"
	"sync"

	"edgecdn/admin"
)

// denseSitesMax is the number of origins or hosts up to which their series are exported from zero, which
// lets Prometheus see their first increase.
const denseSitesMax = 100

// SparseSeries omits the series of origins and hosts that have never been above zero. The zero value is
// ready.
type SparseSeries struct {
	mu         sync.Mutex
	usedGauges map[string]bool // those of the last scrape that have been above zero
}

// Filter passes one scrape's samples to emit. With few sites, it omits none.
func (f *SparseSeries) Filter(sites int, samples func(Emitter), emit Emitter) {
	f.mu.Lock()
	defer f.mu.Unlock()
	usedGauges := make(map[string]bool, len(f.usedGauges))
	samples(func(s admin.Sample) {
		ofSite := slices.ContainsFunc(s.Labels, func(l admin.Label) bool { return l.Name == "origin" || l.Name == "host" })
		used := s.Value != 0 || s.Count != 0
		if ofSite && s.Kind == admin.Gauge {
			series := s.Name
			for _, l := range s.Labels {
				series += "\n" + l.Value
			}
			if used = used || f.usedGauges[series]; used {
				usedGauges[series] = true
			}
		}
		if used || !ofSite || sites <= denseSitesMax {
			emit(s)
		}
	})
	f.usedGauges = usedGauges
}
