package e2e

// Limits on the resources that the nodes of aging_test.go may use at the end of the test.

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// processUsage maps resource names to the amount that a process uses.
type processUsage map[string]int

func (c *agingCluster) usage(n *clusterNode) processUsage {
	_, heap, _ := strings.Cut(n.adminText(c.t, "/debug/pprof/heap?gc=1&debug=1"), "# HeapAlloc = ")
	heap, _, _ = strings.Cut(heap, "\n")
	metrics := n.adminText(c.t, "/metrics")
	usage := processUsage{
		"heap bytes": must(strconv.Atoi(heap)),
		"goroutines": int(metricSumIn(c.t, metrics, "go_goroutines")),
		"open files": int(metricSumIn(c.t, metrics, "process_open_fds")),
	}
	for _, name := range regexp.MustCompile(`(?m)^edge_\w+`).FindAllString(metrics, -1) {
		if !strings.HasSuffix(name, "_bucket") { // count a histogram by its _count series
			usage["series of "+name]++
		}
	}
	return usage
}

// checkResourceUsage compares the nodes' resource use with the limits. young is the baseline, taken
// from node 0 early in the test.
func (c *agingCluster) checkResourceUsage(young processUsage) {
	c.purgeAllAndSweep()
	// Idle connections come and go, some series appear with their first event, and the index of
	// the purge log has an entry for each receipt.
	slack := processUsage{"heap bytes": 2<<20 + 512*len(c.purgeIDs), "goroutines": 30, "open files": 15}
	for _, n := range c.nodes {
		c.awaitWithinLimits(n, func() (excess []string) {
			old := c.usage(n)
			for name, value := range old {
				limit := young[name] + cmp.Or(slack[name], 8)
				if name == "series of edge_cluster_member_unreachable" {
					limit = c.knownMembersMax()
				}
				if value > limit {
					excess = append(excess, fmt.Sprintf("%s: %d, want at most %d", name, value, limit))
				}
			}
			return excess
		})
		old := c.usage(n)
		for name := range slack {
			c.t.Logf("%s: %s: %d, and %d when young", n.name, name, old[name], young[name])
		}
		c.awaitWithinLimits(n, func() []string { return c.unsweptPurges(n) })
	}
	for _, n := range c.nodes {
		c.stop(n)
		backdateFiles(c.t, filepath.Join(n.dataDir, "publish"), 3*time.Hour) // unused files are kept for two hours
		c.start(n)
		if replayed := metricSum(c.t, n.node, "edge_purge_replayed_total"); replayed > 0 {
			c.t.Errorf("%s replayed %v swept purges", n.name, replayed)
		}
		c.awaitWithinLimits(n, func() []string { return c.excessFiles(n) })
	}
}

// knownMembersMax returns how many members a node may know. It keeps departed ones for three days.
func (c *agingCluster) knownMembersMax() int {
	return min(len(c.nodes)+c.stepCounts["replace"], 256)
}

// awaitWithinLimits polls until excess returns nothing, which gives background cleanup time to run. It
// fails the test on timeout.
func (c *agingCluster) awaitWithinLimits(n *clusterNode, excess func() []string) {
	c.t.Helper()
	for end := time.Now().Add(waitTimeout); ; <-time.After(500 * time.Millisecond) {
		found := excess()
		if len(found) == 0 {
			return
		}
		if c.t.Failed() || time.Now().After(end) {
			c.t.Errorf("%s holds too much:\n%s", n.name, strings.Join(found, "\n"))
			return
		}
	}
}

// unsweptPurges reports purges that are not swept. Such a purge stays in the log, and keeps all later
// ones there too.
func (c *agingCluster) unsweptPurges(n *clusterNode) []string {
	unswept := 0
	for path := "/v1/purges?limit=100"; path != ""; {
		var page struct {
			Purges []purgeReceipt
			Next   string
		}
		if status := n.callAPI(c.t, "GET", path, "", &page); status != 200 || len(page.Purges) == 0 {
			return []string{fmt.Sprint("no receipts: status ", status)}
		}
		for _, r := range page.Purges {
			if r.State != "swept" {
				unswept++
			}
		}
		path = page.Next
	}
	if unswept > 0 {
		return []string{fmt.Sprint(unswept, " purges wait in the log for a sweep that has passed")}
	}
	return nil
}

func backdateFiles(t *testing.T, dir string, age time.Duration) {
	then := time.Now().Add(-age)
	noError(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Chtimes(path, then, then)
	}))
}

var testsBegan = time.Now()

// fileLimit limits the files of the data directory whose names match a pattern.
type fileLimit struct {
	pattern      string
	files, bytes int
}

func (c *agingCluster) fileLimits() []fileLimit {
	const kiB, miB = 1 << 10, 1 << 20
	state := 4*kiB + 40*min(c.stepCounts["publish"], 1000) // a site's state lists its changes
	age, steps := time.Since(testsBegan), 0
	for _, count := range c.stepCounts {
		steps += count
	}
	return []fileLimit{
		{`edge\.lock|restart\.sock|admin\.addr|admin\.token|warm|cluster/boot`, 6, 200},
		{`hostkeys\.json|invalidations|(cluster/)?facts`, 3, 2 * kiB},
		{`audit\.log(\.1)?`, 2, min(32*miB, 64*kiB+3*kiB*(len(c.purgeIDs)+c.stepCounts["publish"]+c.stepCounts["reload"]+c.stepCounts["measure"]))},
		{`cluster/peers\.json`, 1, 400 * c.knownMembersMax()},
		{`cache/[a-z]+`, 3, 4 * kiB},
		{`cache/.*\.seg`, 2, 16 * miB}, // the cache is empty
		// Each process writes a record every five minutes, and up to three as it ends.
		{`history/[\d-]+\.(totals|lists)\.zst`, 2 * (2 + int(age.Hours()/24)), min(64*miB, 4*kiB*(steps+1+int(age.Minutes()/5)))},
		{`purge/head`, 1, 512 * kiB},
		{`purge/receipts(\.new)?`, 2, 8*miB + kiB},
		// Receipts are kept for a week, or until they fill half of the log's size limit. Each start
		// begins a new segment.
		{`purge/.*\.log`, len(c.purgeIDs) + 2, min(c.purgeBytes+kiB*len(c.purgeIDs), 136*miB)},
		{`publish/www\.example\.com/blobs/[0-9a-f]{64}`, agingVersionsToKeep*(agingFiles+1) + 1, agingVersionsToKeep*kiB + state},
		{`publish/www\.example\.com/(head\.json|spare\.json|restrictions\.json|reserve)`, 4, 72*kiB + 2*state},
	}
}

// excessFiles reports the kinds of file that exceed their limit, and files that have no limit.
func (c *agingCluster) excessFiles(n *clusterNode) (excess []string) {
	sizes := map[string]int{}
	fs.WalkDir(os.DirFS(n.dataDir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			if info, err := entry.Info(); err == nil { // it may have been removed
				sizes[name] = int(info.Size())
			}
		}
		return nil
	})
	for _, limit := range c.fileLimits() {
		files, bytes, pattern := 0, 0, regexp.MustCompile("^("+limit.pattern+")$")
		for name, size := range sizes {
			if pattern.MatchString(name) {
				files, bytes = files+1, bytes+size
				delete(sizes, name)
			}
		}
		if files > limit.files || bytes > limit.bytes {
			excess = append(excess, fmt.Sprintf("%s: %d files and %d bytes; the limits are %d and %d", limit.pattern, files, bytes, limit.files, limit.bytes))
		}
	}
	for name, size := range sizes {
		excess = append(excess, fmt.Sprintf("%s (%d bytes) has no limit in this test", name, size))
	}
	return excess
}
