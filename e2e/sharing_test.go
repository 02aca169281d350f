package e2e

// These tests cover cache sharing between real nodes (docs/guides/sharing.md).

import (
	"crypto/rand"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// sharedCluster is a cluster and its origin, which responds to each path with the path's version
// number. Paths under /strong/ and /weak/ return stalledBody with that kind of ETag, and their first
// response stalls halfway.
type sharedCluster struct {
	nodes             []*clusterNode
	client            *http.Client
	versions, fetches counterMap
	totalFetches      atomic.Int64
}

var stalledBody = strings.Repeat("0123456789abcdefg", 20_000)

type counterMap struct{ sync.Map }

func (c *counterMap) get(key string) *atomic.Int64 {
	count, _ := c.LoadOrStore(key, new(atomic.Int64))
	return count.(*atomic.Int64)
}

func (c *sharedCluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := r.URL.Path
	c.totalFetches.Add(1)
	first := c.fetches.get(path).Add(1) == 1
	w.Header().Set("Cache-Control", "max-age=3600")
	tag := map[string]string{"strong": `"1"`, "weak": `W/"1"`}[strings.Split(path, "/")[1]]
	if tag == "" {
		fmt.Fprint(w, c.versions.get(path).Load())
		return
	}
	if w.Header().Set("ETag", tag); !first {
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(stalledBody))
		return
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(stalledBody)))
	io.WriteString(w, stalledBody[:len(stalledBody)/2])
	<-r.Context().Done()
}

// startSharing starts a node in each of the sites, with fra as the shield. share_timeout is long, so
// that owners respond in time on a busy machine.
func startSharing(t *testing.T, sites ...string) *sharedCluster {
	return startSharingWith(t, "https: []", "", sites...)
}

// startSharingWith is like startSharing, with further settings for the server and the host.
func startSharingWith(t *testing.T, server, host string, sites ...string) *sharedCluster {
	c := &sharedCluster{client: &http.Client{Timeout: 4 * waitTimeout, Transport: &http.Transport{MaxIdleConnsPerHost: 100}}}
	origin := httptest.NewServer(c)
	t.Cleanup(origin.Close)
	t.Cleanup(c.client.CloseIdleConnections)
	for i := range sites {
		n := &clusterNode{node: newNode(t), name: fmt.Sprintf("n%d", i), listen: freeAddress(t), client: c.client}
		for range 8 {
			n.tokens = append(n.tokens, rand.Text())
		}
		c.nodes = append(c.nodes, n)
	}
	configureCluster(t, c.nodes, origin.URL)
	for i, n := range c.nodes {
		n.editConfig(t, "preset: local", "preset: wan\n  share: true\n  share_timeout: 20s\n  site: "+sites[i], "{url:", "{shield: fra, url:",
			"https: []", n.expandPlaceholders(server)+`, access_log: {format: "off"}`, "origin: o}", "origin: o"+host+"}")
		n.start(t)
	}
	c.awaitOwners(t, sites)
	c.awaitFetchesPerURL(t, 1)
	return c
}

// awaitOwners waits until each node counts all nodes of its PoP as owners. Counting origin requests does not show that:
// the nodes can agree on the owners while one of them is still starting.
func (c *sharedCluster) awaitOwners(t *testing.T, sites []string) {
	t.Helper()
	nodesBySite := map[string]float64{}
	for _, site := range sites {
		nodesBySite[site]++
	}
	for i, n := range c.nodes {
		eventuallyWithin(t, 4*waitTimeout, n.name+" knows all owners", func() bool {
			return metricSumIn(t, n.adminText(t, "/metrics"), "edge_peer_owners") == nodesBySite[sites[i]]
		})
	}
}

// editConfig applies old, new string pairs to the node's configuration file. A running node reloads it.
func (n *clusterNode) editConfig(t *testing.T, pairs ...string) {
	file := n.args[len(n.args)-1]
	writeFile(t, file+".new", strings.NewReplacer(pairs...).Replace(readText(t, file)))
	if err := os.Rename(file+".new", file); err != nil {
		t.Fatal(err)
	}
}

// awaitFetchesPerURL waits until each new URL that is requested from all nodes causes exactly the given
// number of origin requests.
func (c *sharedCluster) awaitFetchesPerURL(t *testing.T, fetches int64) {
	t.Helper()
	eventuallyWithin(t, 4*waitTimeout, fmt.Sprintf("a URL is fetched %d times", fetches), func() bool {
		for range 5 * len(c.nodes) {
			if c.requestBurst(t, "/"+rand.Text(), len(c.nodes)) != fetches {
				return false
			}
		}
		return true
	})
}

func (c *sharedCluster) open(n *clusterNode, path string) (*http.Response, error) {
	req, err := http.NewRequest("GET", "http://"+n.http+path, nil)
	if err != nil {
		return nil, err
	}
	req.Host = "a.test"
	return c.client.Do(req)
}

// servedVersion returns the version of a path that a node serves.
func (c *sharedCluster) servedVersion(t *testing.T, n *clusterNode, path string) (version int64) {
	resp, err := c.open(n, path)
	if err != nil {
		t.Error(err)
		return -1
	}
	defer resp.Body.Close()
	if _, err := fmt.Fscan(resp.Body, &version); err != nil || resp.StatusCode != 200 {
		t.Errorf("%s%s: %s, %v", n.name, path, resp.Status, err)
	}
	return version
}

// requestBurst sends concurrent requests for path, spread over all nodes, and returns the number of
// origin requests.
func (c *sharedCluster) requestBurst(t *testing.T, path string, clients int) int64 {
	before, begin := c.fetches.get(path).Load(), make(chan struct{})
	var all sync.WaitGroup
	for i := range clients {
		all.Go(func() {
			<-begin
			if got, want := c.servedVersion(t, c.nodes[i%len(c.nodes)], path), c.versions.get(path).Load(); got != want {
				t.Errorf("%s: version %d, want %d", path, got, want)
			}
		})
	}
	close(begin)
	all.Wait()
	return c.fetches.get(path).Load() - before
}

// sumMetric adds up the metric series that match a pattern, across all nodes.
func (c *sharedCluster) sumMetric(t *testing.T, series string) (sum int) {
	for _, n := range c.nodes {
		for _, m := range regexp.MustCompile(`(?m)^(?:`+series+`) (\d+)$`).FindAllStringSubmatch(n.adminText(t, "/metrics"), -1) {
			value, _ := strconv.Atoi(m[1])
			sum += value
		}
	}
	return sum
}

func purgeBodyFor(path string) string { return `{"urls": ["http://a.test` + path + `"]}` }

func TestSharingHops(t *testing.T) {
	t.Parallel()
	c := startSharing(t, "ams", "ams", "fra")
	hops := regexp.MustCompile(`n2 had no cached response.* contacted the origin.*\n +n1 had no cached response.* contacted the owner n2.*\n +n0 had no cached response.* contacted the owner n1`)
	eventually(t, "edge get explains three hops", func() bool {
		return hops.MatchString(edge(t, "get", "http://"+c.nodes[0].http+"/"+rand.Text()))
	})

	c.requestBurst(t, "/comments", 3)
	c.versions.get("/comments").Add(1)
	post, _ := http.NewRequest("POST", "http://"+c.nodes[0].http+"/comments", nil)
	post.Host = "a.test"
	resp, err := c.client.Do(post)
	if err != nil {
		t.Fatal(err)
	}
	if resp.Body.Close(); c.servedVersion(t, c.nodes[0], "/comments") != 1 {
		t.Error("the old page is served after a POST")
	}
	for _, n := range c.nodes {
		eventually(t, n.name+" has heard of the POST", func() bool { return c.servedVersion(t, n, "/comments") == 1 })
	}

	c.nodes[2].editConfig(t, "share: true", "share: false")
	c.awaitFetchesPerURL(t, 2)
	eventually(t, "edge status warns", func() bool {
		out, _, _ := run(t, "env", "EDGE_TOKEN="+c.nodes[0].tokens[0], c.nodes[0].program, "status", "--admin", c.nodes[0].admin)
		return strings.Contains(out, "origin o has no shield")
	})
}

// A stopping owner drains clients and other nodes within a single drain_timeout.
func TestSharingOwnerStopsWithinDrainTimeout(t *testing.T) {
	full(t)
	t.Parallel()
	const timeout = 5 * time.Second
	c := startSharing(t, "ams", "fra")
	owner := c.nodes[1]
	owner.editConfig(t, "https: []", fmt.Sprintf("https: [], limits: {drain_timeout: %v}", timeout))
	owner.awaitOutput(t, "configuration reloaded")
	for _, n := range c.nodes { // responses that never end
		resp, err := c.open(n, "/weak/"+n.name)
		noError(t, err)
		defer resp.Body.Close()
	}
	begun := time.Now()
	owner.signal(t, syscall.SIGTERM)
	if code, took := owner.wait(t), time.Since(begun); code != 0 || took < timeout || took >= 2*timeout {
		t.Errorf("exit code %d after %v, with a drain_timeout of %v", code, took, timeout)
	}
}

func TestSharingInOneSite(t *testing.T) {
	full(t)
	c := startSharing(t, slices.Repeat([]string{"fra"}, 10)...)
	t.Run("1000 clients", c.testBurst)
	t.Run("kill", c.testKill)
	t.Run("freeze", c.testFreeze)
}

func (c *sharedCluster) testBurst(t *testing.T) {
	const stalls = `edge_peer_requests_total{result="(?:behind|slow)"}|edge_cluster_streams_silent_total`
	eventuallyWithin(t, 4*waitTimeout, "a round in which no node stalls", func() bool {
		path, stalled := "/"+rand.Text(), c.sumMetric(t, stalls)
		fresh := c.requestBurst(t, path, 1000)
		c.versions.get(path).Add(1)
		if _, complete := c.nodes[3].purgeAndWait(t, purgeBodyFor(path), "30s"); !complete {
			t.Fatal("the purge has not reached all nodes")
		}
		purged := c.requestBurst(t, path, 1000)
		t.Logf("requests at the origin: %d for a new URL, %d after its purge", fresh, purged)
		if fresh+purged != 2 && c.sumMetric(t, stalls) == stalled {
			t.Fatal("want one each")
		}
		return fresh+purged == 2
	})
}

// startLoad calls request in a loop from clients goroutines until stop is called. done counts the
// calls.
func (c *sharedCluster) startLoad(clients int, request func(*mathrand.Rand)) (done *atomic.Int64, stop func()) {
	var all sync.WaitGroup
	var stopped atomic.Bool
	done = new(atomic.Int64)
	for i := range clients {
		all.Go(func() {
			for rng := mathrand.New(mathrand.NewPCG(1, uint64(i))); !stopped.Load(); done.Add(1) {
				request(rng)
			}
		})
	}
	return done, func() { stopped.Store(true); all.Wait() }
}

// A node must not serve a response after it has acknowledged its purge, or after the purge's receipt is
// complete. The test uses only three nodes, because each writes every purge to its log on this one
// machine.
func TestSharingDuringPurges(t *testing.T) {
	full(t)
	c := startSharing(t, "fra", "fra", "fra")
	const urls, purges, workers = 500, 5000, 50 // each URL is purged by one worker
	var minVersions counterMap                  // oldest acceptable version, by node and path
	var last atomic.Int64                       // the most recently acknowledged purge, which the URL's owner is most likely to lack
	requests, stop := c.startLoad(16, func(rng *mathrand.Rand) {
		<-time.After(10 * time.Millisecond)
		i := int(last.Load())
		if rng.IntN(2) == 0 {
			i = rng.IntN(purges)
		}
		n, path := c.nodes[i%len(c.nodes)], fmt.Sprint("/storm/", i%urls)
		if want, got := minVersions.get(n.name+path).Load(), c.servedVersion(t, n, path); got < want {
			t.Errorf("%s serves version %d of %s after the purge for version %d", n.name, got, path, want)
		}
	})
	before, began := c.totalFetches.Load(), time.Now()
	var all sync.WaitGroup
	var acknowledged atomic.Int64
	for worker := range workers {
		all.Go(func() {
			for i := worker; i < purges; i += workers {
				path := fmt.Sprint("/storm/", i%urls)
				<-time.After(time.Until(began.Add(time.Duration(i) * time.Millisecond)))
				n, version := c.nodes[i%len(c.nodes)], c.versions.get(path).Add(1)
				query, covered := "", []*clusterNode{n}
				if i%47 == 0 {
					query = "?wait=all&timeout=30s"
				}
				status := n.callAPI(t, "POST", "/v1/purges"+query, purgeBodyFor(path), nil)
				if status/100 != 2 {
					continue
				}
				if acknowledged.Add(1); query != "" && status == 200 {
					covered = c.nodes
				}
				for _, n := range covered {
					minVersions.get(n.name + path).Store(version)
				}
				last.Store(int64(i))
			}
		})
	}
	all.Wait()
	took := time.Since(began)
	stop()
	t.Logf("%d purges in %.1f s; %d requests, %d at the origin; %d found an owner behind", acknowledged.Load(), took.Seconds(),
		requests.Load(), c.totalFetches.Load()-before, c.sumMetric(t, `edge_peer_requests_total{result="behind"}`))
	if acknowledged.Load() < purges/2 {
		t.Error("most purges were refused")
	}
	c.awaitFetchesPerURL(t, 1)
}

// openStalled returns a response from the first node whose body has stalled halfway through its
// transfer from owner.
func (c *sharedCluster) openStalled(t *testing.T, kind string, owner *clusterNode) *http.Response {
	for i := range 300 {
		resp, err := c.open(c.nodes[0], fmt.Sprintf("/%s/%s/%d", kind, owner.name, i))
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasPrefix(resp.Header.Get("Cache-Status"), owner.name+";") {
			t.Cleanup(func() { resp.Body.Close() })
			return resp
		}
		resp.Body.Close()
	}
	t.Fatal(owner.name, " owns nothing")
	return nil
}

func (c *sharedCluster) testKill(t *testing.T)   { c.testOwnerLoss(t, syscall.SIGKILL) }
func (c *sharedCluster) testFreeze(t *testing.T) { c.testOwnerLoss(t, syscall.SIGSTOP) }

// testOwnerLoss sends a signal to the last node while clients request new URLs from the other nodes.
func (c *sharedCluster) testOwnerLoss(t *testing.T, signal os.Signal) {
	owner := c.nodes[len(c.nodes)-1]
	c.nodes = c.nodes[:len(c.nodes)-1]
	strong, weak := c.openStalled(t, "strong", owner), c.openStalled(t, "weak", owner)
	requests, stop := c.startLoad(32, func(rng *mathrand.Rand) { c.servedVersion(t, c.nodes[rng.IntN(len(c.nodes))], "/"+rand.Text()) })
	defer stop()
	eventually(t, "there is load", func() bool { return requests.Load() > 500 })
	owner.signal(t, signal)
	if body, err := io.ReadAll(strong.Body); err != nil || string(body) != stalledBody {
		t.Errorf("with a strong ETag: %d bytes, %v", len(body), err)
	}
	if body, err := io.ReadAll(weak.Body); err == nil {
		t.Errorf("with a weak ETag the body ends without an error after %d bytes", len(body))
	}
	c.awaitFetchesPerURL(t, 1)
	t.Logf("%d requests; %d fetches from nodes have failed so far", requests.Load(), c.sumMetric(t, `edge_peer_requests_total{result="error"}`))
}

// The same requests go to three sites of three nodes each: with a shield, without a shield, and without
// sharing.
func TestSharingReducesOriginRequests(t *testing.T) {
	full(t)
	const requests, urls = 10_000, 2000
	c := startSharing(t, slices.Repeat([]string{"fra", "iad", "sin"}, 3)...)
	previous := int64(0)
	for _, mode := range []struct {
		name    string
		edit    []string
		fetches int64
	}{{"shield", nil, 1}, {"sites", []string{"shield: fra, ", ""}, 3}, {"alone", []string{"share: true", "share: false"}, 9}} {
		for _, n := range c.nodes {
			n.editConfig(t, mode.edit...)
		}
		c.awaitFetchesPerURL(t, mode.fetches)
		before := c.totalFetches.Load()
		var all sync.WaitGroup
		for client := range uint64(10) {
			all.Go(func() {
				rng := mathrand.New(mathrand.NewPCG(1, client))
				zipf := mathrand.NewZipf(rng, 1.01, 1, urls-1)
				for range requests / 10 {
					c.servedVersion(t, c.nodes[rng.IntN(len(c.nodes))], fmt.Sprintf("/%s/%d", mode.name, zipf.Uint64()))
				}
			})
		}
		all.Wait()
		fetches := c.totalFetches.Load() - before
		if t.Logf("%s: %d of %d requests reach the origin", mode.name, fetches, requests); fetches <= previous {
			t.Errorf("that is no more than the %d before", previous)
		}
		previous = fetches
	}
}
