package node

// outdated_test.go runs a node beside one that announces an earlier release, on the simulation's network.

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"edgecdn/internal/listen"
	"edgecdn/purge"
)

const releasePairConfig = `
node: %s
data: %s
server: {http: ["%[3]s:80"], access_log: {format: off}}
admin: {listen: "%[3]s:8081"}
store: {memory: {bytes: 32MiB}, disk: []}
cluster: {listen: "%[3]s:7946", seeds: [127.0.47.1], secrets: ["a secret for the simulation"], site: a}
origins: {web: {url: "http://127.0.47.100:9000"}}
hosts: [{names: [www.example.com], origin: web}, {names: [site.example.com], origin: published}]
`

const tooOldProblem = "node earlier runs a release that is too old"

// releasePair is a cluster of two nodes. Its origin answers with the number of the fetch.
type releasePair struct {
	*sim
	current, earlier *simNode
	fetches          atomic.Int64
}

func TestBesideThePreviousRelease(t *testing.T) {
	runReleasePair(t, "0.13.0", 4, func(p *releasePair) {
		p.wantFetchesPerURL(1)
		p.wantPurge(p.current, p.earlier, true)
		p.wantPurge(p.earlier, p.current, true)
		p.wantPublish(p.current, http.StatusOK, `"earlier"`)
		p.wantProblems()
	})
}

func TestBesideAnOutdatedRelease(t *testing.T) {
	runReleasePair(t, "0.12.0", 3, func(p *releasePair) {
		p.wantFetchesPerURL(2)
		p.wantPurge(p.current, p.earlier, true)
		p.wantPurge(p.earlier, p.current, true)
		p.wantPublish(p.current, http.StatusServiceUnavailable, "node earlier: its release is too old")
		p.wantPublish(p.earlier, http.StatusServiceUnavailable, "node current")
		p.wantProblems(tooOldProblem)
	})
}

// The oldest releases exchange only gossip with this one.
func TestBesideAnOutdatedReleaseWithoutAStream(t *testing.T) {
	runReleasePair(t, "e3fe6ce", 1, func(p *releasePair) {
		for _, n := range p.nodes {
			p.net.tcp[netip.AddrPortFrom(n.ip, simClusterPort)].setRefusing(true)
		}
		time.Sleep(time.Minute)

		p.wantFetchesPerURL(2)
		p.wantPurge(p.current, p.earlier, false)
		p.wantPurge(p.earlier, p.current, false)
		p.wantPublish(p.current, http.StatusServiceUnavailable, "node earlier")
		p.wantProblems(tooOldProblem, "node earlier is unreachable")
	})
}

// runReleasePair runs test in a synctest bubble. That needs a process of its own: see runSimCampaign.
func runReleasePair(t *testing.T, version string, release uint8, test func(*releasePair)) {
	const inOwnProcess = "EDGE_TEST_OWN_PROCESS"
	if os.Getenv(inOwnProcess) == "" {
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", fmt.Sprint("-test.timeout=", simRealTime))
		cmd.Env = append(os.Environ(), inOwnProcess+"=1", "GOMAXPROCS=1")
		if output, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, output)
		}
		return
	}
	synctest.Test(t, func(t *testing.T) {
		p := &releasePair{sim: newSim(t)}
		p.current = p.addNode("current")
		p.earlier = p.addNode("earlier")
		p.earlier.version = version
		p.earlier.release = release
		origin := p.startOrigin()
		defer func() {
			p.setRunning(nil)
			origin.Close()
			origin.host.kill()
			time.Sleep(time.Hour) // lets idle connections end
		}()
		p.setRunning(p.nodes)
		time.Sleep(time.Minute)
		test(p)
	})
}

func (p *releasePair) addNode(name string) *simNode {
	n := &simNode{name: name, dir: p.t.TempDir(), ip: p.newHost(len(p.nodes) + 1).ip}
	n.yaml = fmt.Sprintf(releasePairConfig, n.name, n.dir, n.ip)
	p.nodes = append(p.nodes, n)
	return n
}

func (p *releasePair) startOrigin() *simListener {
	socket, err := p.newHost(100).Open(listen.Key{Network: "tcp", Address: "127.0.47.100:9000"})
	if err != nil {
		p.t.Fatal(err)
	}
	listener := socket.(*simListener)
	go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "public, max-age=86400")
		fmt.Fprint(w, p.fetches.Add(1))
	}))
	return listener
}

func (p *releasePair) get(n *simNode, path string) string {
	p.t.Helper()
	req, _ := http.NewRequest(http.MethodGet, "http://www.example.com"+path, nil)
	resp, conn, err := p.send(n, simWebPort, req)
	if err != nil {
		p.t.Fatal(err)
	}
	defer conn.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		p.t.Fatalf("%s at %s: got status %d and %v, want 200", path, n.name, resp.StatusCode, err)
	}
	return string(body)
}

// wantFetchesPerURL requests URLs from both nodes: enough for each node to own some, and in both orders.
func (p *releasePair) wantFetchesPerURL(want int64) {
	p.t.Helper()
	for i := range 16 {
		path := fmt.Sprint("/page/", i)
		before := p.fetches.Load()
		p.get(p.nodes[i%2], path)
		p.get(p.nodes[1-i%2], path)
		if got := p.fetches.Load() - before; got != want {
			p.t.Errorf("%s was fetched %d times, want %d", path, got, want)
		}
	}
}

// wantPurge purges a page at from. It must reach the other node, and the receipt must name that.
func (p *releasePair) wantPurge(from, to *simNode, confirmed bool) {
	p.t.Helper()
	path := "/purged-at-" + from.name
	stored := p.get(to, path)
	if again := p.get(to, path); again != stored {
		p.t.Fatalf("%s serves fetch %s and then %s, want a hit", to.name, stored, again)
	}
	request := map[string]any{"urls": []string{"http://www.example.com" + path}}
	status, reply := p.callAdmin(from, "/v1/purges?wait=all&timeout=30s", request)
	if (status == http.StatusOK) != confirmed {
		p.t.Errorf("purge at %s: got %d %s, want 200: %v", from.name, status, reply, confirmed)
	}
	_, reply = p.requestAdmin(from, http.MethodGet, fmt.Sprint("/v1/purges/", p.decodeReceipt(reply).ID), "", nil)
	receipt := p.decodeReceipt(reply)
	if receipt.Converged != confirmed {
		p.t.Errorf("purge at %s: got %s, want converged: %v", from.name, reply, confirmed)
	}
	i := slices.IndexFunc(receipt.Nodes, func(n purge.Node) bool { return n.Name == to.name })
	if i < 0 || (receipt.Nodes[i].State == purge.Unreachable) == confirmed {
		p.t.Errorf("purge at %s: got %s, want %s in it, as unreachable: %v", from.name, reply, to.name, !confirmed)
	}
	if p.get(to, path) == stored {
		p.t.Errorf("%s still serves what %s has purged", to.name, from.name)
	}
}

func (p *releasePair) decodeReceipt(reply []byte) (receipt purge.Receipt) {
	p.t.Helper()
	if err := json.Unmarshal(reply, &receipt); err != nil {
		p.t.Fatalf("got %s, want a receipt: %v", reply, err)
	}
	return receipt
}

func (p *releasePair) wantPublish(at *simNode, wantStatus int, wantText string) {
	p.t.Helper()
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	if err := errors.Join(w.AddFS(fstest.MapFS{"index.html": {Data: []byte("home")}}), w.Close()); err != nil {
		p.t.Fatal(err)
	}
	const target = "/v1/sites/site.example.com"
	status, reply := p.requestAdmin(at, http.MethodPut, target, "application/x-tar", archive.Bytes())
	if status != wantStatus || !strings.Contains(string(reply), wantText) {
		p.t.Errorf("publish at %s: got %d %s, want %d with %q", at.name, status, reply, wantStatus, wantText)
	}
}

// wantProblems checks what edge status says about the earlier node.
func (p *releasePair) wantProblems(want ...string) {
	p.t.Helper()
	var got []string
	for _, problem := range p.current.process.clusterProblems(p.t.Context()) {
		if strings.Contains(problem.What, p.earlier.name) {
			got = append(got, problem.What)
		}
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		p.t.Errorf("got the problems %q, want %q", got, want)
	}
}
