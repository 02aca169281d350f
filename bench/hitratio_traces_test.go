package main

import (
	"bufio"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"sort"
	"testing"
)

// A trace is a list of requests and the sizes of the objects they name.
type trace struct {
	name     string
	requests []uint32 // indexes into sizes
	sizes    []int64
}

// footprint returns the total size of the distinct objects requested.
func (tr *trace) footprint() (total int64) {
	seen := make([]bool, len(tr.sizes))
	for _, id := range tr.requests {
		if !seen[id] {
			seen[id] = true
			total += tr.sizes[id]
		}
	}
	return total
}

func openTrace(t testing.TB, name string) io.ReadCloser {
	t.Helper()
	f, err := os.Open("testdata/traces/" + name)
	if err != nil {
		t.Fatal(err)
	}
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return z
}

// adaptsizeTrace reads a trace of real requests. Each object keeps the size from its first request.
func adaptsizeTrace(t testing.TB) *trace {
	z := openTrace(t, "adaptsize_request.trace.gz")
	tr := &trace{name: "adaptsize"}
	ids := map[uint64]uint32{}
	lines := bufio.NewScanner(z)
	for lines.Scan() {
		var when, id uint64
		var size int64
		if _, err := fmt.Sscan(lines.Text(), &when, &id, &size); err != nil {
			t.Fatalf("adaptsize: %q: %v", lines.Text(), err)
		}
		index, known := ids[id]
		if !known {
			index = uint32(len(tr.sizes))
			ids[id] = index
			tr.sizes = append(tr.sizes, max(size, 1))
		}
		tr.requests = append(tr.requests, index)
	}
	if err := lines.Err(); err != nil {
		t.Fatal(err)
	}
	return tr
}

// metaTrace generates independent random requests from the popularity and size tables of Meta's CDN.
// share is the fraction of its objects to include.
func metaTrace(t testing.TB, share float64) *trace {
	var pop struct{ PopularityBuckets, PopularityWeights []float64 }
	var size struct{ ValSizeRange, ValSizeRangeProbability []float64 }
	for name, into := range map[string]any{"meta_cdn_pop.json.gz": &pop, "meta_cdn_sizes.json.gz": &size} {
		if err := json.NewDecoder(openTrace(t, name)).Decode(into); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	rng := rand.New(rand.NewPCG(1, 2))
	tr := &trace{name: "metacdn"}
	var cumulative []float64 // cumulative popularity, indexed by object
	total := 0.0
	sizeOf := weightedSampler(size.ValSizeRangeProbability)
	for i, objects := range pop.PopularityBuckets {
		for range int(objects) {
			if rng.Float64() >= share {
				continue
			}
			total += pop.PopularityWeights[i] / objects
			cumulative = append(cumulative, total)
			tr.sizes = append(tr.sizes, max(int64(size.ValSizeRange[sizeOf(rng)]), 1))
		}
	}
	for range int(total) {
		tr.requests = append(tr.requests, uint32(sort.SearchFloat64s(cumulative, rng.Float64()*total)))
	}
	return tr
}

// weightedSampler returns a function that picks a random index, with a probability proportional to its
// weight.
func weightedSampler(weights []float64) func(*rand.Rand) int {
	cumulative, total := make([]float64, len(weights)), 0.0
	for i, w := range weights {
		total += w
		cumulative[i] = total
	}
	return func(rng *rand.Rand) int {
		return min(sort.SearchFloat64s(cumulative, rng.Float64()*total), len(weights)-1)
	}
}

// zipfTrace generates a synthetic trace over 300,000 objects with Zipf exponent 0.9. 30 % of the
// requests are for additional objects that are requested only once. Sizes are log-normal with a Pareto
// tail.
func zipfTrace(requests int) *trace {
	const objects = 300_000
	rng := rand.New(rand.NewPCG(3, 4))
	tr := &trace{name: "zipf09"}
	weights := make([]float64, objects)
	for i := range weights {
		weights[i] = math.Pow(float64(i+1), -0.9)
		tr.sizes = append(tr.sizes, webSize(rng))
	}
	rng.Shuffle(objects, func(i, j int) { weights[i], weights[j] = weights[j], weights[i] })
	draw := weightedSampler(weights)
	for range requests {
		if rng.Float64() < 0.3 {
			tr.requests = append(tr.requests, uint32(len(tr.sizes)))
			tr.sizes = append(tr.sizes, webSize(rng))
		} else {
			tr.requests = append(tr.requests, uint32(draw(rng)))
		}
	}
	return tr
}

func webSize(rng *rand.Rand) int64 {
	size := 12e3 * math.Exp(1.7*rng.NormFloat64())
	if rng.Float64() < 0.015 {
		size = 1e6 * math.Pow(1-rng.Float64(), -1/1.2)
	}
	return int64(min(max(size, 64), 256e6))
}
