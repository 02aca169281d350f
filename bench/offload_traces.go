package main

// offload_traces.go generates the traffic of the offload topic.

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
)

const (
	videoRangeBytes = 1 << 20
	webBytesMax     = 8 << 20
)

// An item is what a cache stores: a file, or one range of a video.
type item struct {
	kind  itemKind
	bytes int64
	// The ranges of a video are consecutive items. file is the index of the first, and names the URL.
	file, part, parts int
}

type itemKind int

const (
	wholeFile itemKind = iota
	fileWithVary
	videoRange
)

type itemRequest struct {
	item       int
	at         float64 // from 0 to 1; it only orders the requests
	afterPurge bool
}

// An offloadTrace is a catalogue of items, and the requests for them in order.
type offloadTrace struct {
	items    []item
	requests []itemRequest
	random   *rand.Rand
}

// A traffic is a row of the topic.
type traffic struct {
	name       string
	cacheShare float64                      // the cache's size divided by the size of all requested items
	generate   func(t *offloadTrace, n int) // the catalogue grows in proportion to n
}

var traffics = []traffic{
	{"zipf", 0.05, (*offloadTrace).addSteady},
	{"video", 0.05, (*offloadTrace).addVideos},
	{"downloads", 0.05, (*offloadTrace).addDownloads},
	{"purges", 0.05, (*offloadTrace).addPurges},
	{"news", 0.05, func(t *offloadTrace, n int) { t.addFading(n, wholeFile) }},
	{"news-vary", 0.05, func(t *offloadTrace, n int) { t.addFading(n, fileWithVary) }},
	{"deploys", 0.2, (*offloadTrace).addDeploys}, // edge's worst case
}

// trace returns the traffic for a cache of that size. A cache reaches its steady state long before the end, so the
// trace is cut when LRU has fetched the cache's size so many times. The result depends only on the arguments.
func (f traffic) trace(cacheBytes, turns int64) *offloadTrace {
	var t *offloadTrace
	n := 4000.0
	for range 5 { // find the catalogue of which the cache holds its share
		t = &offloadTrace{random: rand.New(rand.NewPCG(1, 1))}
		f.generate(t, int(n))
		factor := float64(cacheBytes) / f.cacheShare / float64(t.footprint())
		if math.Abs(factor-1) < 0.05 {
			break
		}
		n *= factor
	}
	slices.SortFunc(t.requests, func(a, b itemRequest) int { return cmp.Or(cmp.Compare(a.at, b.at), a.item-b.item) })
	policy := newLRU(cacheBytes)
	fetched := int64(0)
	for i, r := range t.requests {
		if !t.isHit(policy, r) {
			fetched += t.items[r.item].bytes
		}
		if fetched > turns*cacheBytes {
			t.requests = t.requests[:i]
			break
		}
	}
	return t
}

// isHit passes a request to a computed cache.
func (t *offloadTrace) isHit(policy cachePolicy, r itemRequest) bool {
	return policy.request(uint64(r.item), t.items[r.item].bytes) && !r.afterPurge
}

// footprint returns the size of all items that are requested.
func (t *offloadTrace) footprint() (bytes int64) {
	seen := make([]bool, len(t.items))
	for _, r := range t.requests {
		if !seen[r.item] {
			seen[r.item] = true
			bytes += t.items[r.item].bytes
		}
	}
	return bytes
}

// newFile adds a file of equal parts, and returns its first item.
func (t *offloadTrace) newFile(kind itemKind, parts int, partBytes float64) int {
	file := len(t.items)
	for part := range parts {
		t.items = append(t.items, item{kind: kind, bytes: int64(partBytes), file: file, part: part, parts: parts})
	}
	return file
}

func (t *offloadTrace) newWebFile() int { return t.newFile(wholeFile, 1, t.webBytes()) }

// webBytes draws a size with a median of 12 kB and a mean of about 100 kB.
func (t *offloadTrace) webBytes() float64 {
	if t.random.Float64() < 0.015 {
		return min(1e6*math.Pow(1-t.random.Float64(), -1/1.2), webBytesMax)
	}
	return min(max(12e3*math.Exp(1.7*t.random.NormFloat64()), 64), webBytesMax)
}

// request adds a request, unless its time is outside the trace.
func (t *offloadTrace) request(item int, at float64) {
	if at >= 0 && at < 1 {
		t.requests = append(t.requests, itemRequest{item: item, at: at})
	}
}

// popular returns a function that draws one of n files by Zipf's law. It creates each file on its first use.
func (t *offloadTrace) popular(n int, exponent float64, create func() int) func() int {
	weights := zipfWeights(max(n, 1), exponent)
	files := map[int]int{}
	for rank := range min(n, 500) { // so that the most popular files do not depend on n
		files[rank] = create()
	}
	return func() int {
		rank := drawWeighted(t.random, weights)
		if _, exists := files[rank]; !exists {
			files[rank] = create()
		}
		return files[rank]
	}
}

// addSteady adds ten requests for each of n files. 30 % of them go to further files that nobody requests again.
func (t *offloadTrace) addSteady(n int) {
	draw := t.popular(n, 0.9, t.newWebFile)
	for range 10 * n {
		if t.random.Float64() < 0.3 {
			t.request(t.newWebFile(), t.random.Float64())
		} else {
			t.request(draw(), t.random.Float64())
		}
	}
}

// addFading adds files that appear at random times. Half of a file's requests come within about 1 % of the trace.
func (t *offloadTrace) addFading(n int, kind itemKind) {
	for range 5 * n {
		file := t.newFile(kind, 1, t.webBytes())
		born := t.random.Float64()*1.3 - 0.3
		halfLife := 0.01 * math.Exp(t.random.NormFloat64())
		requests := int(min(math.Pow(1-t.random.Float64(), -1/1.1), 500))
		t.request(file, born)
		for range requests - 1 {
			t.request(file, born+halfLife*(1/(1-t.random.Float64())-1))
		}
	}
}

// addVideos adds viewers who request one range at a time. A quarter watch to the end, and some begin in the middle.
func (t *offloadTrace) addVideos(n int) {
	videos := max(n/100, 8)
	draw := t.popular(videos, 0.8, func() int { return t.newFile(videoRange, 4+t.random.IntN(25), videoRangeBytes) })
	for range 6 * videos {
		file := draw()
		at := t.random.Float64()
		from, to := 0, t.items[file].parts
		if t.random.Float64() < 0.15 {
			from = t.random.IntN(to)
		}
		if t.random.Float64() > 0.25 {
			to = from + 1 + int(float64(to-from)*math.Pow(t.random.Float64(), 2))
		}
		for part := from; part < to; part++ {
			t.request(file+part, at+float64(part-from)/float64(12*videos))
		}
	}
}

// addDownloads adds steady traffic, and files of 2 to 20 MiB that are about two thirds of the bytes.
func (t *offloadTrace) addDownloads(n int) {
	t.addSteady(n)
	draw := t.popular(n/24, 0.9, func() int { return t.newFile(wholeFile, 1, (2<<20)*math.Pow(10, t.random.Float64())) })
	for range n / 6 {
		t.request(draw(), t.random.Float64())
	}
}

// addPurges adds steady traffic, and a fifth as many requests for pages. Half of those follow a purge of their page.
func (t *offloadTrace) addPurges(n int) {
	t.addSteady(n)
	draw := t.popular(n/100, 0.9, func() int { return t.newFile(wholeFile, 1, 100e3+200e3*t.random.Float64()) })
	for range 2 * n {
		t.requests = append(t.requests, itemRequest{draw(), t.random.Float64(), t.random.IntN(2) == 0})
	}
}

// addDeploys adds n visits, each of which loads half of a site's 40 files. A deploy renames a third of the files,
// on average 20 times in the trace.
func (t *offloadTrace) addDeploys(n int) {
	type deployedSite struct {
		files      map[int]int // the items of those files that have been requested under their current names
		nextDeploy float64
	}
	var sites []*deployedSite
	draw := t.popular(n/50, 0.9, func() int {
		sites = append(sites, &deployedSite{files: map[int]int{}, nextDeploy: -1})
		return len(sites) - 1
	})
	for visit := range n {
		index := draw()
		s := sites[index]
		at := float64(visit) / float64(n)
		shareKept := 1.0
		for ; s.nextDeploy < at; s.nextDeploy += t.random.ExpFloat64() / 20 {
			shareKept *= 2.0 / 3
		}
		for i := range 40 {
			if t.random.Float64() > shareKept {
				delete(s.files, i)
			}
			if t.random.IntN(2) != 0 {
				continue
			}
			if _, exists := s.files[i]; !exists {
				s.files[i] = t.newWebFile()
			}
			t.request(s.files[i], at)
		}
	}
}
