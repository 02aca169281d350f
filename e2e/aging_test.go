package e2e

// The aging test takes three nodes through random restarts, reloads, purges, publishes and replacements. Node 0 is
// never restarted, node 1 keeps its disk, and node 2 is replaced. At the end, heap, goroutines, open files and metric
// series must be near those of a young node, and each kind of file within its limit in fileLimits
// (aging_limits_test.go). A new file in the data directory needs a line there. TestSoakAging runs for EDGE_SOAK, and
// also fills the purge log. Both tests take EDGE_SEED and EDGE_BIN.

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"edgecdn/internal/testlevel"
	"edgecdn/internal/testseed"
)

const (
	agingPages          = 20 // pages at the origin
	agingFiles          = 4  // files in each published version
	agingVersionsToKeep = 3  // published versions to keep
)

func TestAging(t *testing.T) {
	testlevel.RequireRelease(t)
	t.Parallel()
	c := startAging(t, 1)
	c.runRandomSteps(func(step int) bool { return step < 240 })
}

// The soak run also writes enough purges to make the log drop receipts.
func TestSoakAging(t *testing.T) {
	end := time.Now().Add(testlevel.SoakTime(t))
	c := startAging(t, 2)
	c.largePurgesLeft = 60
	c.runRandomSteps(func(int) bool { return time.Now().Before(end) || c.largePurgesLeft > 0 })
}

type agingCluster struct {
	t      *testing.T
	rng    *rand.Rand
	origin string
	client *http.Client
	nodes  []*clusterNode

	lastUniqueID    int            // makes names and contents unique
	stepCounts      map[string]int // by step name
	largePurgesLeft int            // number still to send
	purgeBytes      int            // total size of the purge requests
	purgeIDs        []string       // IDs
	indexHTML       string         // the currently published content
}

func startAging(t *testing.T, seed uint64) *agingCluster {
	seed, _ = testseed.Range(t, seed, 1)
	t.Logf("EDGE_SEED=%d", seed)
	c := &agingCluster{
		t: t, rng: rand.New(rand.NewPCG(seed, 0)), origin: countingOrigin(t).url, stepCounts: map[string]int{},
		client: &http.Client{Timeout: 2 * waitTimeout, Transport: &http.Transport{DisableKeepAlives: true}},
	}
	for range 3 {
		c.nodes = append(c.nodes, c.newNode())
	}
	for _, n := range c.nodes {
		c.configure(n)
		c.start(n)
	}
	c.purgeAllAndSweep()
	return c
}

// runRandomSteps takes random steps while more returns true, and then checks the nodes' resource use.
func (c *agingCluster) runRandomSteps(more func(step int) bool) {
	steps := []struct {
		name   string
		weight int
		take   func()
	}{
		{"visit", 15, c.sendRequests}, {"purge", 34, c.purge}, {"publish", 15, c.publish}, {"reload", 20, c.reload},
		{"restart", 12, c.restart}, {"stop and start", 2, c.stopAndStart}, {"replace", 2, c.replaceNode}, {"measure", 4, c.orderMeasure},
	}
	var weighted []int
	for i, s := range steps {
		for range s.weight {
			weighted = append(weighted, i)
		}
	}
	take := func(i int) {
		steps[i].take()
		c.stepCounts[steps[i].name]++
	}
	for i := range len(steps) { // so that the baseline includes every feature
		take(i)
	}
	c.purgeAllAndSweep()
	young := c.usage(c.nodes[0])
	for step := 0; more(step) && !c.t.Failed(); step++ {
		take(weighted[c.rng.IntN(len(weighted))])
	}
	c.t.Log(c.stepCounts)
	c.checkResourceUsage(young)
}

func (c *agingCluster) nextUniqueID() int { c.lastUniqueID++; return c.lastUniqueID }

func (c *agingCluster) randomNode() *clusterNode { return c.nodes[c.rng.IntN(len(c.nodes))] }

func (c *agingCluster) newNode() *clusterNode {
	n := &clusterNode{node: newNode(c.t), name: fmt.Sprint("n", c.nextUniqueID()), listen: freeAddress(c.t), client: c.client}
	n.args = []string{"serve", "--config", filepath.Join(c.t.TempDir(), "edge.yaml")}
	return n
}

// configure writes a node's configuration file, each time with a new origin name and host name.
func (c *agingCluster) configure(n *clusterNode) {
	file := n.args[2]
	writeFile(c.t, file+".new", n.expandPlaceholders(fmt.Sprintf(`node: %s
data: "{data}"
server: {http: ["{http}"], https: [], access_log: {format: "off"}}
admin: {listen: "{admin}"}
cluster: {listen: %q, preset: lan, seeds: [%q], secrets: [0123456789abcdef]}
store: {memory: {bytes: 16MiB}, disk: [{path: "{data}/cache", bytes: 256MiB}]}
publish: {keep: %d, previous: 0s}
origins: {web: {url: %[5]q}, o%[6]d: {url: %[5]q}}
hosts:
  - {names: [www.example.com], origin: published}
  - {names: [app.example.com], origin: web}
  - {names: [h%[6]d.example.com], origin: o%[6]d}
`, n.name, n.listen, c.nodes[0].listen, agingVersionsToKeep, c.origin, c.nextUniqueID())))
	noError(c.t, os.Rename(file+".new", file))
}

func (c *agingCluster) start(n *clusterNode) {
	n.start(c.t)
	c.t.Cleanup(n.killAll)
	http.DefaultClient.CloseIdleConnections() // they would prolong a restart
}

func (c *agingCluster) stop(n *clusterNode) {
	for _, pid := range n.runningPIDs() {
		syscall.Kill(pid, syscall.SIGTERM)
	}
	n.wait(c.t)
}

func (c *agingCluster) request(n *clusterNode, method, host, path string) string {
	visitor := &client{Client: c.client, baseURL: "http://" + n.http}
	req := visitor.request(c.t, method, path, nil)
	req.Host = host
	a := visitor.do(c.t, req)
	if a.StatusCode != 200 {
		c.t.Errorf("%s: %s %s%s: %s", n.name, method, host, path, a.Status)
	}
	return a.body
}

func (c *agingCluster) randomPagePath() string { return fmt.Sprint("/page", c.rng.IntN(agingPages)) }

func (c *agingCluster) sendRequests() {
	for _, n := range c.nodes {
		for range 4 {
			c.request(n, "GET", "app.example.com", c.randomPagePath())
		}
		c.request(n, "POST", "app.example.com", c.randomPagePath())
		if c.indexHTML != "" && c.request(n, "GET", "www.example.com", "/") != c.indexHTML {
			c.t.Errorf("%s serves an outdated version", n.name)
		}
	}
}

func (c *agingCluster) purge() {
	urls := []string{"http://app.example.com" + c.randomPagePath(), fmt.Sprint("http://app.example.com/once/", c.nextUniqueID())}
	if c.largePurgesLeft > 0 {
		c.largePurgesLeft--
		for range 500 {
			urls = append(urls, fmt.Sprint("http://app.example.com/", c.nextUniqueID(), strings.Repeat("x", 7000)))
		}
	}
	c.purgeViaNode(c.randomNode(), string(must(json.Marshal(map[string]any{"urls": urls}))))
}

func (c *agingCluster) purgeViaNode(n *clusterNode, body string) {
	receipt, complete := n.purgeAndWait(c.t, body, "30s")
	if !complete {
		c.t.Fatalf("a purge through %s is incomplete: %+v", n.name, receipt)
	}
	c.purgeIDs, c.purgeBytes = append(c.purgeIDs, receipt.ID), c.purgeBytes+len(body)
}

func (c *agingCluster) publish() {
	c.indexHTML = fmt.Sprint("version ", c.nextUniqueID())
	files := []string{"index.html", c.indexHTML}
	for range agingFiles - 1 {
		files = append(files, fmt.Sprint(c.nextUniqueID(), ".js"), fmt.Sprint("script ", c.nextUniqueID()))
	}
	c.randomNode().publish(c.t, 0, siteDir(c.t, files...))
}

// orderMeasure blocks a new client for a second. Its fact must not stay.
func (c *agingCluster) orderMeasure() {
	edge(c.t, "block", "--agent", fmt.Sprintf("%0100d", c.nextUniqueID()), "--for", "1s", "--data", c.randomNode().dataDir)
}

func (c *agingCluster) reload() {
	n := c.randomNode()
	c.configure(n)
	edge(c.t, "reload", "--data", n.dataDir)
	c.request(n, "GET", fmt.Sprintf("h%d.example.com", c.lastUniqueID), "/")
}

func (c *agingCluster) restart() {
	n := c.nodes[1+c.rng.IntN(2)]
	n.restart(c.t)
	eventually(c.t, "the old process exits", func() bool { return len(n.runningPIDs()) == 1 })
}

func (c *agingCluster) stopAndStart() {
	n := c.nodes[1+c.rng.IntN(2)]
	c.stop(n)
	c.start(n)
	c.awaitMembers()
}

func (c *agingCluster) replaceNode() {
	c.stop(c.nodes[2])
	noError(c.t, os.RemoveAll(c.nodes[2].dataDir))
	c.nodes[2] = c.newNode()
	c.configure(c.nodes[2])
	c.start(c.nodes[2])
	c.awaitMembers()
}

func (c *agingCluster) awaitMembers() {
	for _, n := range c.nodes {
		eventually(c.t, n.name+" has all members", func() bool {
			var status struct {
				Cluster struct {
					Phase  string
					Alive  int
					Silent []string
				}
			}
			n.callAPI(c.t, "GET", "/v1/status", "", &status)
			return status.Cluster.Phase == "serving" && status.Cluster.Alive == len(c.nodes) && len(status.Cluster.Silent) == 0
		})
	}
}

// sweepTimeout allows for the pause between two sweeps, which is 50 times as long as the first one took, and so
// 50 s after one sync of a second. It must stay well below the 10 minutes for which a leaked fetch keeps
// purges unswept, or the test would miss that leak.
const sweepTimeout = 5 * time.Minute

// purgeAllAndSweep empties the caches, and waits until all purges are swept.
func (c *agingCluster) purgeAllAndSweep() {
	c.awaitMembers()
	c.purgeViaNode(c.nodes[0], `{"all": true}`)
	for _, n := range c.nodes {
		eventuallyWithin(c.t, sweepTimeout, n.name+" has swept all purges", func() bool {
			return metricSum(c.t, n.node, "edge_purge_entries_unswept") == 0
		})
	}
	http.DefaultClient.CloseIdleConnections()
}
