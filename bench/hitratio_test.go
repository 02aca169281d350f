package main

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"testing"
	"time"

	"edgecdn/cache/store"
)

// edgePolicy replays requests through edge's memory tier.
type edgePolicy struct {
	tier   *store.Simulation
	hasher store.Hasher
	keys   map[uint64]store.Key
}

func newEdgePolicy(limit int64) cachePolicy {
	return &edgePolicy{store.NewSimulation(limit), store.NewHasher(5), map[uint64]store.Key{}}
}

func (c *edgePolicy) request(key uint64, size int64) bool {
	k, known := c.keys[key]
	if !known {
		k = c.hasher.Key(fmt.Sprint("https://example.org/", key))
		c.keys[key] = k
	}
	return c.tier.Request(k, size)
}

// replay returns object and byte hit ratios after the first quarter.
func replay(tr *trace, c cachePolicy) (object, byBytes float64) {
	var hits, hitBytes, all, allBytes int64
	for i, id := range tr.requests {
		size := tr.sizes[id]
		hit := c.request(uint64(id), size)
		if i < len(tr.requests)/4 {
			continue
		}
		all, allBytes = all+1, allBytes+size
		if hit {
			hits, hitBytes = hits+1, hitBytes+size
		}
	}
	return float64(hits) / float64(all), float64(hitBytes) / float64(allBytes)
}

// hitRatioGoals lists the cache sizes, as fractions of the trace's footprint. Each goal is the minimum
// of edge's object hit ratio divided by the best other policy's, averaged over the traces.
var hitRatioGoals = []struct {
	share float64
	goal  float64
}{{0.001, 0.90}, {0.01, 0.93}, {0.1, 0.95}}

// TestHitRatio checks that edge's policy meets hitRatioGoals, beside the recorded ratios of other policies. It replays
// only the short trace. With EDGE_HITRATIO=all, it replays all traces and records edge's ratios.
func TestHitRatio(t *testing.T) {
	results, err := loadResults("results")
	if err != nil {
		t.Fatal(err)
	}
	recorded := results[slices.IndexFunc(results, func(r *result) bool { return r.Topic == "hitratio" })]
	traces := []*trace{adaptsizeTrace(t)}
	replaysAll := os.Getenv("EDGE_HITRATIO") == "all"
	if replaysAll {
		traces = append(traces, metaTrace(t, 0.08), zipfTrace(3_000_000))
	}
	for _, s := range hitRatioGoals {
		sum := 0.0
		for _, tr := range traces {
			sum += replayAndRecord(t, tr, s.share, recorded)
		}
		if mean := sum / float64(len(traces)); mean < s.goal {
			t.Errorf("at %g of the footprint: object hit ratio is %.3f of the best on average, want %.2f", s.share, mean, s.goal)
		}
	}
	if replaysAll {
		recorded.Date = time.Now().UTC().Format(time.DateOnly)
		recorded.Versions["go"] = runtime.Version()
		if err := recorded.write("results/hitratio.json"); err != nil {
			t.Error(err)
		}
	}
}

// replayAndRecord enters edge's ratios in the row of a trace and a size, and returns its object hit ratio divided by
// the best other policy's. A row has the trace, the size, edge's ratios, those of the others, and that quotient.
func replayAndRecord(t *testing.T, tr *trace, share float64, recorded *result) float64 {
	size := fmt.Sprintf("%g %%", share*100)
	row := recorded.Rows[slices.IndexFunc(recorded.Rows, func(row []string) bool { return row[0] == tr.name && row[1] == size })]
	best := 0.0
	for _, cell := range row[3 : len(row)-1] {
		var ratio float64
		if _, err := fmt.Sscan(cell, &ratio); err != nil {
			t.Fatal(err)
		}
		best = max(best, ratio)
	}
	object, byBytes := replay(tr, newEdgePolicy(int64(float64(tr.footprint())*share)))
	row[2] = fmt.Sprintf("%.3f / %.3f", object, byBytes)
	row[len(row)-1] = fmt.Sprintf("%.2f", object/best)
	t.Log(row)
	return object / best
}
