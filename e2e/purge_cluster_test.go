package e2e

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// clusterNode is one node of a test cluster.
type clusterNode struct {
	*node
	name, listen string
	client       *http.Client // for requests to its admin listener
	tokens       []string     // used in turn, as each allows 100 requests a second; if empty, admin.token is used
	nextToken    atomic.Int64
	machine      *machine // nil unless the node has its own network namespace
}

// startCluster starts nodes on loopback, each with the others as seeds.
func startCluster(t *testing.T, origin string, count int) []*clusterNode {
	t.Helper()
	var nodes []*clusterNode
	for i := range count {
		nodes = append(nodes, &clusterNode{node: newNode(t), name: fmt.Sprintf("n%d", i), listen: freeAddress(t), client: http.DefaultClient})
	}
	configureCluster(t, nodes, origin)
	startTogether(t, nodes)
	return nodes
}

// startTogether starts the nodes of a new cluster, none of which is ready before it has reached a seed.
func startTogether(t *testing.T, nodes []*clusterNode) {
	var all sync.WaitGroup
	for _, n := range nodes {
		all.Go(func() { n.start(t) })
	}
	all.Wait()
}

// startClusterOnMachines is like startCluster, but runs each node in its own network namespace.
func startClusterOnMachines(t *testing.T, origin string, count int) []*clusterNode {
	t.Helper()
	lan := newLAN(t)
	var nodes []*clusterNode
	for i := range count {
		host := fmt.Sprintf("10.1.0.%d", i+1)
		m := lan.addMachine(t, host+"/24")
		n := &clusterNode{node: newNode(t), name: fmt.Sprintf("n%d", i), listen: host + ":7946"}
		n.http, n.admin = host+":80", "127.0.0.1:9000"
		transport := &http.Transport{DialContext: m.dial, MaxIdleConnsPerHost: 64}
		t.Cleanup(transport.CloseIdleConnections)
		n.client = &http.Client{Transport: transport}
		for range 16 {
			n.tokens = append(n.tokens, rand.Text())
		}
		n.machine = m
		nodes = append(nodes, n)
	}
	configureCluster(t, nodes, origin)
	for _, n := range nodes {
		n.process = n.machine.start(t, n.program, n.args...)
	}
	for _, n := range nodes {
		eventually(t, n.name+" is ready", func() bool { return n.callAPI(t, "GET", "/v1/status", "", nil) == 200 })
	}
	return nodes
}

func configureCluster(t *testing.T, nodes []*clusterNode, origin string) {
	t.Helper()
	for _, n := range nodes {
		var seeds []string
		for _, other := range nodes {
			if other != n {
				seeds = append(seeds, fmt.Sprintf("%q", other.listen))
			}
		}
		var tokens []string
		for i, token := range n.tokens {
			tokens = append(tokens, fmt.Sprintf(`{name: t%d, sha256: %x, scopes: [purge, "purge:all", read]}`, i, sha256.Sum256([]byte(token))))
		}
		file := filepath.Join(t.TempDir(), "edge.yaml")
		writeFile(t, file, n.expandPlaceholders(fmt.Sprintf(`node: %s
data: "{data}"
server: {http: ["{http}"], https: []}
admin: {listen: "{admin}", tokens: [%s]}
cluster:
  listen: %q
  preset: local
  seeds: [%s]
  secrets: [0123456789abcdef0123456789abcdef]
origins: {o: {url: "%s"}}
hosts: [{names: ["*"], origin: o}]
`, n.name, strings.Join(tokens, ", "), n.listen, strings.Join(seeds, ", "), origin)))
		n.args = []string{"serve", "--config", file}
	}
}

// receiptNode is one node's entry in a purge receipt.
type receiptNode struct {
	Node, State string
	At          *time.Time
	Counts      *struct{ Memory int }
}

type purgeReceipt struct {
	ID, State string
	Converged bool
	Nodes     []receiptNode
}

func (r *purgeReceipt) stateOf(node string) string {
	for _, n := range r.Nodes {
		if n.Node == node {
			return n.State
		}
	}
	return ""
}

// callAPI sends a request to the node's admin API and returns the status. It decodes a successful JSON
// response into result, unless that is nil.
func (n *clusterNode) callAPI(t *testing.T, method, path, body string, result any) int {
	t.Helper()
	status, text := n.adminRequest(t, method, path, body)
	if result != nil && status != 0 && status < 300 {
		if err := json.NewDecoder(bytes.NewReader(text)).Decode(result); err != nil {
			t.Errorf("%s: %v", path, err)
		}
	}
	return status
}

// adminText returns the body of a GET request to the admin listener.
func (n *clusterNode) adminText(t *testing.T, path string) string {
	t.Helper()
	_, text := n.adminRequest(t, "GET", path, "")
	return string(text)
}

// adminRequest sends a request to the admin listener, and returns the status and body. The status is 0
// if there is no response.
func (n *clusterNode) adminRequest(t *testing.T, method, path, body string) (status int, text []byte) {
	t.Helper()
	var token []byte
	var err error
	if len(n.tokens) > 0 {
		token = []byte(n.tokens[int(n.nextToken.Add(1))%len(n.tokens)])
	} else if token, err = os.ReadFile(filepath.Join(n.dataDir, "admin.token")); err != nil {
		return 0, nil // the node has not started yet
	}
	req, err := http.NewRequest(method, "http://"+n.admin+path, strings.NewReader(body))
	if err != nil {
		t.Error(err)
		return 0, nil
	}
	req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := n.client.Do(req)
	if err != nil {
		return 0, nil
	}
	defer resp.Body.Close()
	if text, err = io.ReadAll(resp.Body); err != nil {
		return 0, nil
	}
	return resp.StatusCode, text
}

func (n *clusterNode) phase(t *testing.T) string {
	var status struct{ Phase string }
	n.callAPI(t, "GET", "/v1/status", "", &status)
	return status.Phase
}

// purgeAndWait sends a purge and waits up to timeout for all nodes. It returns the receipt and whether
// it is complete.
func (n *clusterNode) purgeAndWait(t *testing.T, body, timeout string) (r purgeReceipt, complete bool) {
	t.Helper()
	status := n.callAPI(t, "POST", "/v1/purges?wait=all&timeout="+timeout, body, &r)
	if status == 202 {
		n.callAPI(t, "GET", "/v1/purges/"+r.ID, "", &r)
	}
	return r, status == 200
}

// A purge sent to one node is applied by all nodes, and each of them can return its receipt. A node
// that was killed, wiped or left behind stays fenced until it has caught up.
func TestPurgesSpread(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t, countingOrigin(t).url, 3)
	purge := func(n *clusterNode, path string) string {
		return fmt.Sprintf(`{"prefixes": ["%s%s"]}`, n.http, path)
	}
	eventually(t, "all know each other", func() bool {
		r, complete := nodes[0].purgeAndWait(t, purge(nodes[0], "/none"), "1s")
		return complete && len(r.Nodes) == 3
	})
	const everything = `{"all": true}`
	warm := func() (was [3]int) {
		for i, n := range nodes {
			if n.running() {
				for range 3 {
					was[i], _ = n.fetch(t, "/a")
				}
			}
		}
		return was
	}
	was := warm()
	r, complete := nodes[1].purgeAndWait(t, everything, "5s")
	if !complete || !r.Converged || len(r.Nodes) != 3 {
		t.Fatalf("%+v", r)
	}
	for i, n := range nodes {
		if now, _ := n.fetch(t, "/a"); now == was[i] {
			t.Errorf("n%d serves what was purged through another", i)
		}
		// Each node learns the others' log positions from their next report.
		eventually(t, fmt.Sprintf("n%d says that the purge is everywhere", i), func() bool {
			var seen purgeReceipt
			return n.callAPI(t, "GET", "/v1/purges/"+r.ID+"?counts=all", "", &seen) == 200 && seen.Converged && len(seen.Nodes) == 3
		})
	}

	// Purge while a node is down. The receipt lists it as unreachable, and after its restart it does
	// not serve the purged response.
	was = warm()
	nodes[2].kill()
	eventually(t, "it is missed", func() bool {
		r, complete = nodes[0].purgeAndWait(t, everything, "100ms")
		return r.stateOf("n2") == "unreachable"
	})
	if complete || r.Converged {
		t.Errorf("%+v", r)
	}
	eventually(t, "the others have it", func() bool {
		nodes[0].callAPI(t, "GET", "/v1/purges/"+r.ID, "", &r)
		return r.stateOf("n1") == "applied" && r.stateOf("n2") == "unreachable"
	})
	nodes[2].start(t)
	if now, hit := nodes[2].fetch(t, "/a"); now == was[2] {
		t.Errorf("n2 serves what was purged while it was dead (hit %v)", hit)
	}
	eventually(t, "it has caught up", func() bool {
		nodes[1].callAPI(t, "GET", "/v1/purges/"+r.ID, "", &r)
		return r.Converged && r.stateOf("n2") == "applied" && nodes[2].phase(t) == "serving"
	})

	// Restart the whole cluster. The first node stays fenced until all have started.
	was = warm()
	for _, n := range nodes {
		n.kill()
	}
	nodes[0].start(t)
	if phase := nodes[0].phase(t); phase != "fenced" {
		t.Errorf("alone after a start of all it is %s", phase)
	}
	nodes[1].start(t)
	eventually(t, "the status names the missing node and the remedy", func() bool {
		out, _ := exec.Command(nodes[0].program, "status", "--data", nodes[0].dataDir).CombinedOutput()
		return strings.Contains(string(out), "edge nodes gone n2")
	})

	// A node with a wiped data directory is not mistaken for its former self.
	nodes[2].dataDir = t.TempDir()
	config, err := os.ReadFile(nodes[2].args[2])
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(string(config), "\n")
	lines[1] = fmt.Sprintf("data: %q", nodes[2].dataDir)
	writeFile(t, nodes[2].args[2], strings.Join(lines, "\n"))
	nodes[2].start(t)
	eventually(t, "a purge through the wiped one is everywhere", func() bool {
		r, complete = nodes[2].purgeAndWait(t, everything, "1s")
		return complete && len(r.Nodes) == 3
	})
	eventually(t, "all serve", func() bool { return nodes[0].phase(t) == "serving" && nodes[1].phase(t) == "serving" })
}

// An operator lifts the fence of a node whose peers do not come back.
func TestReleaseFence(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t, countingOrigin(t).url, 2)
	eventually(t, "they know each other", func() bool {
		r, complete := nodes[0].purgeAndWait(t, `{"all": true}`, "1s")
		return complete && len(r.Nodes) == 2
	})
	first, _ := nodes[0].fetch(t, "/a")
	nodes[0].awaitOnDisk(t, 1)
	nodes[0].kill()
	nodes[1].kill()
	nodes[0].start(t)
	if _, hit := nodes[0].fetch(t, "/b"); hit || nodes[0].phase(t) != "fenced" {
		t.Errorf("it is %s", nodes[0].phase(t))
	}
	if out, err := exec.Command(nodes[0].program, "nodes", "release", "--data", nodes[0].dataDir).CombinedOutput(); err != nil {
		t.Errorf("%v %s", err, out)
	}
	eventually(t, "released", func() bool { return nodes[0].phase(t) == "serving" })
	if again, _ := nodes[0].fetch(t, "/a"); again != first {
		t.Errorf("what was stored before is not used again: %d, was %d", again, first)
	}
}
