package e2e

import (
	"context"
	"math/rand/v2"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"edgecdn/cmd/origin/script"
	"edgecdn/internal/testlevel"
)

// After kill -9 under load, the node serves the objects that it had on disk, with the correct bytes.
func TestKill(t *testing.T) {
	full(t)
	killUnderLoad(t, testlevel.Size(5, 100), time.Now().Add(testlevel.Duration(t, time.Hour)))
}

const (
	killTestObjectCount = 100
	// requestsBeforeKill is the number of requests that are served under load before each kill.
	requestsBeforeKill = 200
)

func killUnderLoad(t *testing.T, rounds int, until time.Time) {
	o := startOrigin(t)
	n := startEdge(t, o)
	// Fetch each object three times: the disk tier admits objects that are requested repeatedly.
	for range 3 {
		c := newClient(t, n, "h2")
		for i := range killTestObjectCount {
			fetchKillTestObject(t, c, i)
		}
	}
	n.awaitOnDisk(t, killTestObjectCount*99/100)

	for round := range rounds {
		if time.Now().After(until) {
			t.Logf("time is up after %d kills of %d", round, rounds)
			return
		}
		loadAndKill(t, n, uint64(round))
		n.start(t)
		hits := 0
		c := newClient(t, n, "h2")
		for i := range killTestObjectCount {
			if a := fetchKillTestObject(t, c, i); strings.HasPrefix(a.Header.Get("Cache-Status"), "edge; hit") {
				hits++
			}
		}
		if hits < killTestObjectCount*99/100 {
			t.Errorf("round %d: only %d of %d came from disk", round, hits, killTestObjectCount)
		}
		if t.Failed() {
			return
		}
	}
}

// killTestTarget returns the target and size of object i. Sizes differ, up to 630 kB for the first
// killTestObjectCount.
func killTestTarget(i int) (target string, size int) {
	size = 1000 + i*6337
	return scriptedResponseTarget("size", strconv.Itoa(size), "for", strconv.Itoa(i), "header", "Cache-Control:max-age=36000"), size
}

func fetchKillTestObject(t *testing.T, c *client, i int) fullResponse {
	t.Helper()
	target, size := killTestTarget(i)
	a := c.get(t, target)
	checkPattern(t, target, a, size)
	return a
}

func checkPattern(t *testing.T, target string, a fullResponse, size int) {
	want := make([]byte, size)
	script.Pattern(want, 0)
	if a.StatusCode != 200 || a.body != string(want) {
		t.Errorf("%s: status %d, %d bytes of %d, %s: not the origin's bytes", target, a.StatusCode, len(a.body), size, a.Header.Get("Cache-Status"))
	}
}

// loadAndKill kills the node during requests for cached and new objects. Every response that completes
// must be correct.
func loadAndKill(t *testing.T, n *node, seed uint64) {
	t.Helper()
	// Cancel the requests after the kill, which a QUIC client would not notice by itself.
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var served atomic.Int64
	enough := make(chan struct{})
	var wg sync.WaitGroup
	for worker, protocol := range []string{"h1", "h1", "h2", "h3"} {
		c := newClient(t, n, protocol)
		random := rand.New(rand.NewPCG(seed, uint64(worker)))
		wg.Go(func() {
			for n.running() {
				i := random.IntN(killTestObjectCount)
				if random.IntN(4) == 0 {
					i = killTestObjectCount + random.IntN(40) // new objects cause disk writes
				}
				target, size := killTestTarget(i)
				a, err := c.tryDo(c.request(t, "GET", target, nil).WithContext(ctx))
				if err != nil {
					if ctx.Err() == nil && n.readyStatus() == 200 {
						t.Errorf("seed %d, %s: %v", seed, target, err)
					}
					return
				}
				checkPattern(t, target, a, size)
				if served.Add(1) == requestsBeforeKill {
					close(enough)
				}
			}
		})
	}
	select {
	case <-enough:
	case <-time.After(waitTimeout):
		t.Errorf("seed %d: only %d requests answered", seed, served.Load())
	}
	n.kill()
	cancel()
	wg.Wait()
}

// diskObjects reads the number of objects in the disk tier from the metrics.
func diskObjects(t *testing.T, n *node) int {
	t.Helper()
	total := 0
	for _, m := range regexp.MustCompile(`(?m)^edge_store_objects\{[^}]*tier="disk[^}]*\} ([0-9.e+]+)$`).FindAllStringSubmatch(n.metrics(t), -1) {
		v, err := strconv.ParseFloat(m[1], 64)
		if err != nil {
			t.Fatal(err)
		}
		total += int(v)
	}
	return total
}

// A flood of URLs that are each requested once does not make memory use grow.
func TestUniqueURLFlood(t *testing.T) {
	full(t)
	floodUniqueURLs(t, testlevel.Duration(t, 40*time.Second))
}

const floodConfig = `server: {http: ["{http}"], https: ["{https}"], access_log: {format: "off"}}
admin: {listen: "{admin}"}
data: "{data}"
store:
  memory: {bytes: 64MiB}
  disk: [{path: "{data}/cache", bytes: 512MiB}]
origins: {site: {url: "${E2E_ORIGIN}"}}
hosts: [{names: ["*"], origin: site}]
`

func floodUniqueURLs(t *testing.T, d time.Duration) {
	o := startOrigin(t)
	t.Setenv("E2E_ORIGIN", o.url)
	n, _ := startConfigured(t, floodConfig)
	stop := time.Now().Add(d)
	var requested atomic.Int64
	var wg sync.WaitGroup
	for worker, protocol := range []string{"h1", "h2", "h3"} {
		c := newClient(t, n, protocol)
		wg.Go(func() {
			for i := 0; time.Now().Before(stop); i++ {
				size := 500 + i*7919%60_000
				target := scriptedResponseTarget("size", strconv.Itoa(size), "for", strconv.Itoa(worker)+"-"+strconv.Itoa(i), "header", "Cache-Control:max-age=36000")
				a, err := c.tryDo(c.request(t, "GET", target, nil))
				if err != nil || a.StatusCode != 200 || len(a.body) != size {
					t.Errorf("%s: %v", target, err)
					return
				}
				requested.Add(1)
			}
		})
	}
	// Peak resident memory in each third of the run.
	var peak [3]int64
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	for started := time.Now(); time.Now().Before(stop); <-tick.C {
		third := min(2, int(3*time.Since(started)/d))
		peak[third] = max(peak[third], residentBytes(t, n))
	}
	wg.Wait()
	t.Logf("%d URLs; resident at most %d, %d, %d MB in each third", requested.Load(), peak[0]>>20, peak[1]>>20, peak[2]>>20)
	const allowed = (64 + 160) << 20 // the memory tier, plus the process itself
	if peak[2] > allowed {
		t.Errorf("%d MB resident with a memory tier of 64 MiB", peak[2]>>20)
	}
	if peak[2] > peak[1]+peak[1]/5 {
		t.Errorf("memory grows: %d MB in the second third, %d MB in the last", peak[1]>>20, peak[2]>>20)
	}
}

func residentBytes(t *testing.T, n *node) int64 {
	t.Helper()
	text, err := os.ReadFile("/proc/" + strconv.Itoa(n.cmd.Process.Pid) + "/status")
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(`VmRSS:\s+(\d+) kB`).FindSubmatch(text)
	if m == nil {
		t.Fatal("no VmRSS")
	}
	kb, err := strconv.ParseInt(string(m[1]), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return kb << 10
}
