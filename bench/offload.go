package main

// offload.go measures how much traffic a full cache keeps from the origin. It counts requests and bytes, so it needs
// no quiet machine.

import (
	"context"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
)

// A trace is replayed in ten parts. The first four only warm the cache.
const offloadParts, offloadWarmupParts = 10, 4

const (
	offloadText = "Object / byte hit ratio in percent, counted at the origin; **higher is better**. " +
		"Each cache has %d MiB of disk and %d MiB of memory, or their sum in one tier; Varnish has it all in memory. " +
		"Four clients replay each kind of traffic until LRU has fetched %d times the cache's size, " +
		"and the last 60 %% of the requests count. LRU and S3-FIFO are computed. " +
		"Bold is over a point behind another server. The ratio compares the origin's requests. " +
		"*Written* is the bytes written to disk for each byte served; nginx's is computed, as all that it fetches."
	offloadNote = "In `zipf`, popularity is steady, and 30 % of the requests are for files " +
		"that nobody requests again. " +
		"`video` has players that request 1 MiB at a time. `downloads` adds files of 2 to 20 MiB to `zipf`, and " +
		"`purges` adds pages that are purged before every second request. " +
		"In `news`, each file is popular for a short time; `news-vary` is the same with a `Vary` header. " +
		"In `deploys`, sites keep renaming their files. " +
		"The cache holds 5 % of all bytes that the traffic reaches, " +
		"and 20 % in `deploys`, which is edge's worst case. " +
		"nginx is made to keep to its size, which it otherwise checks only every 10 s. " +
		"After every 4 MiB, the clients wait until edge has finished its writes, " +
		"because the replay is far faster than real traffic."
)

var offloadColumns = []string{
	"", "edge", "nginx", "Traffic Server", "Varnish", "LRU", "S3-FIFO", "ratio to nginx",
	writtenColumn, "most MiB on disk: the same",
}

const writtenColumn = "written: edge, nginx, Traffic Server"

// offloadCounts is what one cache did with the measured parts of a trace.
type offloadCounts struct {
	served, fetched          tally
	writtenBytes, largestUse int64 // largestUse is 0 for a cache without a disk
}

// hitRatios returns percentages.
func (c *offloadCounts) hitRatios() (objects, bytes float64) {
	objects = 100 - 100*float64(c.fetched.responses)/float64(c.served.responses)
	bytes = 100 - 100*float64(c.fetched.bytes)/float64(c.served.bytes)
	return objects, bytes
}

func (c *offloadCounts) String() string {
	objects, bytes := c.hitRatios()
	return fmt.Sprintf("%.1f / %.1f", objects, bytes)
}

func measureOffload(ctx context.Context, s *suite, t *benchmarkTopic) (*result, error) {
	// This is the smallest size at which edge's filters and its number of segments are to scale.
	size := cacheSize{diskMiB: 1024, memoryMiB: 26}
	turns := int64(7)
	if s.short {
		size = cacheSize{diskMiB: 256, memoryMiB: 8}
		turns = 1
	}
	r := s.newResult(t)
	r.Text = fmt.Sprintf(offloadText, size.diskMiB, size.memoryMiB, turns)
	r.Command = "go run ./bench -topics offload"
	r.Columns = offloadColumns
	for _, f := range traffics {
		bytes := size.totalMiB() << 20
		tr := f.trace(bytes, turns)
		counts := map[string]*offloadCounts{"LRU": tr.compute(newLRU(bytes)), "S3-FIFO": tr.compute(newS3FIFO(bytes))}
		for _, starter := range fullCacheStarters {
			got, err := s.replayOnNewCache(ctx, starter, size, tr)
			if starter.name != "edge" && reportSkipped(starter.name, err) {
				continue
			} else if err != nil {
				return nil, fmt.Errorf("%s: %s: %w", f.name, starter.name, err)
			}
			fmt.Println("offload", f.name, starter.name, got)
			counts[starter.name] = got
		}
		r.Rows = append(r.Rows, offloadRow(f.name, counts))
	}
	if s.short {
		return r, nil
	}
	published, err := loadResults(s.resultsDir)
	for _, line := range offloadRegressions(published, r) {
		fmt.Println("WORSE:", line)
	}
	return r, err
}

// part returns one of the offloadParts of the requests.
func (t *offloadTrace) part(i int) []itemRequest {
	n := len(t.requests)
	return t.requests[n*i/offloadParts : n*(i+1)/offloadParts]
}

// compute returns the counts of a computed cache.
func (t *offloadTrace) compute(policy cachePolicy) *offloadCounts {
	c := new(offloadCounts)
	for i := range offloadParts {
		if i == offloadWarmupParts {
			*c = offloadCounts{}
		}
		for _, r := range t.part(i) {
			c.served.add(t.items[r.item].bytes)
			if !t.isHit(policy, r) {
				c.fetched.add(t.items[r.item].bytes)
			}
		}
	}
	return c
}

// replayOnNewCache starts an origin and an empty cache, and replays the trace.
func (s *suite) replayOnNewCache(
	ctx context.Context, starter fullCacheStarter, size cacheSize, tr *offloadTrace,
) (*offloadCounts, error) {
	origin := newCountingOrigin(tr.items)
	listening := httptest.NewServer(origin)
	defer listening.Close()
	inner, err := s.inMemory(listening.URL)
	if err != nil {
		return nil, err
	}
	defer inner.closeInMemory()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cache, err := starter.start(inner, ctx, size)
	if err != nil {
		return nil, err
	}
	return cache.count(ctx, origin, tr)
}

// count replays the trace through the cache, which fetches from origin.
func (c *fullCache) count(ctx context.Context, origin *countingOrigin, tr *offloadTrace) (*offloadCounts, error) {
	counts := new(offloadCounts)
	var fetchedInAll, writtenInWarmup int64
	for i := range offloadParts {
		if err := c.replay(ctx, tr.items, tr.part(i)); err != nil {
			return nil, err
		}
		sent := origin.takeSent()
		fetchedInAll += sent.bytes
		written, used, err := c.diskFigures(fetchedInAll)
		if err != nil {
			return nil, err
		}
		if i < offloadWarmupParts {
			writtenInWarmup = written
			continue
		}
		for _, r := range tr.part(i) {
			counts.served.add(tr.items[r.item].bytes)
		}
		counts.fetched.responses += sent.responses
		counts.fetched.bytes += sent.bytes
		counts.writtenBytes = written - writtenInWarmup
		counts.largestUse = max(counts.largestUse, used)
	}
	if c.check == nil {
		return counts, nil
	}
	return counts, c.check(counts.largestUse)
}

// diskFigures returns the bytes written so far and the bytes in use, or zeros for a cache without a disk.
func (c *fullCache) diskFigures(fetched int64) (written, used int64, err error) {
	if c.written == nil {
		return 0, 0, nil
	}
	written, err = c.written(fetched)
	if err != nil {
		return 0, 0, err
	}
	used, err = c.diskUse()
	return written, used, err
}

// offloadRow returns the cells of offloadColumns. A server that is not in counts gets empty ones.
func offloadRow(name string, counts map[string]*offloadCounts) []string {
	row := []string{name}
	edge := counts["edge"]
	edgeObjects, edgeBytes := edge.hitRatios()
	behind := false
	var written, used []string
	for _, starter := range fullCacheStarters {
		c := counts[starter.name]
		if c == nil {
			row = append(row, "")
			written = append(written, "–")
			used = append(used, "–")
			continue
		}
		objects, bytes := c.hitRatios()
		behind = behind || objects > edgeObjects+1 || bytes > edgeBytes+1
		row = append(row, c.String())
		written = append(written, fmt.Sprintf("%.2f", float64(c.writtenBytes)/float64(c.served.bytes)))
		used = append(used, fmt.Sprint(c.largestUse>>20))
	}
	if behind {
		row[1] = "**" + row[1] + "**"
	}
	ratio := ""
	if nginx := counts["nginx"]; nginx != nil {
		ratio = fmt.Sprintf("%.2f", float64(edge.fetched.responses)/float64(nginx.fetched.responses))
	}
	withDisk := len(fullCacheStarters) - 1 // all but Varnish
	return append(row, counts["LRU"].String(), counts["S3-FIFO"].String(), ratio,
		strings.Join(written[:withDisk], ", "), strings.Join(used[:withDisk], ", "))
}

// offloadRegressions describes each row in which one of edge's hit ratios is over a point below the published one,
// or its writes have risen by over a fifth.
func offloadRegressions(published []*result, now *result) (lines []string) {
	i := slices.IndexFunc(published, func(r *result) bool { return r.Topic == now.Topic })
	if i < 0 {
		return nil
	}
	for _, row := range now.Rows {
		j := slices.IndexFunc(published[i].Rows, func(old []string) bool { return old[0] == row[0] })
		if j < 0 {
			continue
		}
		was := parseEdgeFigures(published[i], published[i].Rows[j])
		is := parseEdgeFigures(now, row)
		if is.objects < was.objects-1 || is.bytes < was.bytes-1 || is.written > 1.2*was.written {
			lines = append(lines, fmt.Sprintf("%s: %+v, but the last results had %+v", row[0], is, was))
		}
	}
	return lines
}

type edgeFigures struct{ objects, bytes, written float64 }

// parseEdgeFigures reads a row of offloadRow.
func parseEdgeFigures(r *result, row []string) (f edgeFigures) {
	fmt.Sscanf(strings.Trim(r.cell(row, "edge"), "*"), "%f / %f", &f.objects, &f.bytes)
	fmt.Sscanf(r.cell(row, writtenColumn), "%f,", &f.written)
	return f
}
