package e2e

import (
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// startRestartablePair starts a cluster of two nodes, and returns their files. The first also gets the keys in more.
func startRestartablePair(t *testing.T, o *sampleOrigin, more string) (nodes []*clusterNode, files []string) {
	for i := range 2 {
		m := &clusterNode{name: fmt.Sprint("n", i), listen: freeAddress(t), client: http.DefaultClient}
		nodes = append(nodes, m)
		text := restartConfigFor(o) + fmt.Sprintf("node: %s\ncluster: {listen: %q, seeds: [%q], secrets: [0123456789abcdef], preset: wan, public: [192.0.2.%d]}\n",
			m.name, m.listen, nodes[0].listen, i+1)
		n, file := startRestartable(t, text+more)
		m.node, files, more = n, append(files, file), ""
	}
	awaitCluster(t, nodes)
	return nodes, files
}

// During a restart in a cluster, both processes honour a purge, DNS keeps answering and the node keeps
// its identity.
func TestRestartInCluster(t *testing.T) {
	full(t)
	names := freeAddress(t)
	nodes, files := startRestartablePair(t, countingOrigin(t),
		fmt.Sprintf("dns: {listen: [%q], zones: [{name: cdn.example, name_servers: [ns1.example.net], dynamic: [{name: www}]}]}\n", names))
	n, other := nodes[0], nodes[1]
	clients := map[string]func() error{"DNS over UDP": dnsClient("udp", names, 1), "DNS over TCP": dnsClient("tcp", names, 1)}
	eventually(t, "DNS has addresses", func() bool { return clients["DNS over UDP"]() == nil })
	for _, m := range nodes {
		misses := 0
		clients["misses on "+m.name] = func() error { // half of them through the other node
			misses++
			return wantOK(http.Get(fmt.Sprintf("http://%s/%s/%d", m.http, m.name, misses)))
		}
	}
	stop := startSteadyClients(t, 25*time.Millisecond, clients)

	visitor := newClient(t, n.node, "h1")
	for round := range 2 {
		path := fmt.Sprint("/page", round)
		eventually(t, "the page is stored", func() bool {
			return strings.HasPrefix(visitor.get(t, path).Header.Get("Cache-Status"), "n0; hit")
		})
		before, _ := n.fetch(t, path)
		late := beginRequest(t, n.node, "GET", path)
		began := time.Now()
		n.restart(t)
		if receipt, complete := other.purgeAndWait(t, fmt.Sprintf(`{"urls": ["http://%s%s"]}`, n.http, path), "30s"); !complete || len(receipt.Nodes) != 2 {
			t.Fatalf("the purge during the overlap: %+v", receipt)
		}
		a := late()
		tooLate := a.StatusCode == http.StatusServiceUnavailable && time.Since(began) > 7*time.Second // on a busy machine
		if !tooLate && (a.StatusCode != 200 || a.body == fmt.Sprint(before)) {
			t.Errorf("the old process after the purge: %s, response %s", a.Status, a.body)
		}
		if got, _ := n.fetch(t, path); got == before {
			t.Error("the new process serves the purged response")
		}
		eventually(t, "the fence is lifted", func() bool { return n.phase(t) == "serving" })
	}
	stop()
	for _, unwanted := range []string{"has left", "one name", "taking over the name"} {
		if strings.Contains(n.output.String()+other.output.String(), unwanted) {
			t.Errorf("%q is in a log", unwanted)
		}
	}

	// A node that restarts with a new name must leave under the old one. Otherwise purges would wait
	// for the old name.
	writeFile(t, files[1], strings.Replace(readText(t, files[1]), "node: n1", "node: renamed", 1))
	other.restart(t)
	eventually(t, "the former name has left and the new one has joined", func() bool {
		receipt, complete := n.purgeAndWait(t, `{"all": true}`, "1s")
		return complete && receipt.stateOf("renamed") != "" && strings.Contains(n.output.String(), "a node has left")
	})
}

// A member goes to the previous release and back beside a node of this one. It keeps all that it has on disk.
func TestRestartInClusterFromAndToThePreviousRelease(t *testing.T) {
	old := previousEdge(t)
	nodes, _ := startRestartablePair(t, countingOrigin(t), "")
	n := nodes[0]
	visitor := &client{Client: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, baseURL: "http://" + n.http}
	onDisk := map[string]string{}
	requests := 0
	for _, program := range []string{old, filepath.Join(binDir, "edge"), old} {
		before := len(onDisk)
		eventually(t, "the node owns five more URLs", func() bool {
			requests++
			path := fmt.Sprint("/", requests)
			got := visitor.get(t, path)
			status := got.Header.Get("Cache-Status")
			if strings.HasPrefix(status, "n0;") && strings.HasSuffix(status, "stored") { // no copy of the other node's
				onDisk[path] = got.body
			}
			return len(onDisk) == before+5
		})
		n.awaitOnDisk(t, len(onDisk))
		n.install(t, program)
		http.DefaultClient.CloseIdleConnections() // they would reach the old process
		n.restart(t)
		eventually(t, "the node is not fenced", func() bool { return n.phase(t) == "serving" })
		for path, want := range onDisk {
			got := visitor.get(t, path)
			if status := got.Header.Get("Cache-Status"); got.body != want || !strings.HasPrefix(status, "n0; hit") {
				t.Errorf("to %s: %s gives response %s (%s), want %s from the cache", program, path, got.body, status, want)
			}
		}
	}
}

// An operator stops a node when it shows no open requests.
func TestOpenRequestsIncludeTheOldProcess(t *testing.T) {
	full(t)
	t.Parallel()
	nodes, _ := startRestartablePair(t, startOrigin(t), "")
	n := nodes[0]
	awaitOpenRequests := func(count string) {
		row := regexp.MustCompile(`(?m)^n0 .* ` + count + ` +this node`)
		eventually(t, "the open requests are "+count, func() bool {
			return row.MatchString(edge(t, "nodes", "--data", n.dataDir))
		})
	}
	finish := beginDownload(t, newClient(t, n.node, "h1"), "/video/40MB.bin", 40_000_000)
	n.restart(t)
	awaitOpenRequests("1")
	finish()
	awaitOpenRequests("0")
}

// A restart neither makes a node ready that still lacks a published site, nor takes a ready one out of service.
func TestRestartKeepsReadiness(t *testing.T) {
	this := filepath.Join(binDir, "edge")
	for name, from := range map[string]string{"from this release": this, "from the previous release": previousEdge(t)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes, files := startRestartablePair(t, countingOrigin(t), "publish: {bytes: 1MiB}\n")
			n, other := nodes[0], nodes[1]
			n.install(t, from)
			for _, file := range files {
				writeFile(t, file, strings.Replace(readText(t, file), "origin: web,", "origin: published,", 1))
			}
			n.restart(t)
			otherPID := other.restart(t)
			isReady := func() bool {
				http.DefaultClient.CloseIdleConnections() // they would reach the old process
				return wantOK(http.Get("http://"+n.admin+"/readyz")) == nil
			}
			eventually(t, "the node is ready", func() bool { return isReady() && n.phase(t) == "serving" })
			noError(t, syscall.Kill(otherPID, syscall.SIGSTOP)) // a comparison of sites would wait for it
			n.install(t, this)
			if n.restart(t); !isReady() {
				t.Error("a ready node is not ready after a restart")
			}
			noError(t, syscall.Kill(otherPID, syscall.SIGCONT))

			n.killAll()
			other.publish(t, 0, siteDir(t, "index.html", strings.Repeat("x", 2<<20)), "--without", n.name)
			n.install(t, from)
			n.process = startWithFiles(t, n.dir, n.inheritedFiles, n.program, n.args...) // start would wait for readiness
			t.Cleanup(n.killAll)
			eventually(t, "the node waits for room", func() bool {
				return strings.Contains(n.statusText(t), "not ready: copying the published site") && n.phase(t) != "fenced"
			})
			n.install(t, this)
			if n.restart(t); isReady() {
				t.Error("the node is ready without its site")
			}
		})
	}
}

// A restart during an incident must not hide the survivor's cache, or make it wait for others' published sites. Under a
// new name the node is another member, for which no purge has waited.
func TestRestartBesideADeadNodeKeepsTheCache(t *testing.T) {
	full(t)
	t.Parallel()
	nodes, files := startRestartablePair(t, countingOrigin(t), "")
	n := nodes[0]
	nodes[1].killAll()
	var kept int
	eventually(t, "a response is on disk", func() bool {
		kept, _ = n.fetch(t, "/kept")
		return metricSum(t, n.node, "edge_store_objects", `tier="disk"`) > 0
	})
	published := "purge_from: [127.0.0.1]}, {names: [site.example], origin: published}"
	writeFile(t, files[0], strings.Replace(readText(t, files[0]), "purge_from: [127.0.0.1]}", published, 1))
	http.DefaultClient.CloseIdleConnections() // they would reach the old process
	n.restart(t)
	if got, _ := n.fetch(t, "/kept"); got != kept || n.phase(t) != "serving" {
		t.Errorf("got response %d in phase %s, want %d from the cache of a serving node", got, n.phase(t), kept)
	}
	writeFile(t, files[0], strings.Replace(readText(t, files[0]), "node: n0", "node: renamed", 1))
	http.DefaultClient.CloseIdleConnections()
	n.restart(t)
	if got := n.phase(t); got != "fenced" {
		t.Errorf("under a new name the node is %s, want fenced", got)
	}
}

// A node that is restarted with a copy of another node's file would go out of service.
func TestRestartRefusesAnotherNodesName(t *testing.T) {
	t.Parallel()
	nodes, files := startRestartablePair(t, countingOrigin(t), "")
	own := readText(t, files[1])
	writeFile(t, files[1], strings.Replace(own, "node: n1", "node: n0", 1))
	out, err := exec.Command(filepath.Join(binDir, "edge"), "restart", "--data", nodes[1].dataDir).CombinedOutput()
	if err == nil {
		t.Error("the restart succeeds, want a refusal")
	}
	wantAll(t, string(out), `the running node is unchanged: node: "n0" is the name of .*: restore "n1"`)
	awaitCluster(t, nodes)

	writeFile(t, files[1], strings.Replace(own, "node: n1", "node: unused", 1))
	nodes[1].restart(t)
}
