package e2e

// compose_test.go runs the example of deploy/compose, as a part of TestContainers.

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// compose is the running example of deploy/compose.
type compose struct {
	*docker
	t *testing.T
}

func (c *compose) run(args ...string) string {
	c.t.Helper()
	return c.docker.run(c.t, "docker-compose", append([]string{"-p", "edgee2e", "-f", "../deploy/compose/compose.yaml"}, args...)...)
}

func (c *compose) container(service string) string { return c.run("ps", "-q", service) }

var composeNodes = map[string]string{"fra": "172.30.250.11", "iad": "172.30.250.12", "sin": "172.30.250.13"}

// composeClients has one network of simulated clients for each site, as in places.txt.
var composeClients = map[string]string{"fra": "192.0.2.0/24", "iad": "198.51.100.0/24", "sin": "203.0.113.0/24"}

const composeToken = "edge-demonstration-on-loopback-only"

// resolve queries a node's DNS server with the client subnet of a site.
func (c *compose) resolve(server, site string) string {
	out, _ := exec.Command("dig", "+short", "+time=1", "+tries=2", "-p", "5353", "@"+composeNodes[server], "+subnet="+composeClients[site], "www.cdn.example", "A").Output()
	return strings.TrimSpace(string(out))
}

// get fetches a path from the node at address. It returns the status and that node's Cache-Status, or 0
// and the error.
func (c *compose) get(address, path string) (int, string) {
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + address + ":8080" + path)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, resp.Body)
	members := append([]string{""}, resp.Header.Values("Cache-Status")...)
	return resp.StatusCode, members[len(members)-1] // earlier values come from the shield
}

// callAPI sends a request to a node's admin API, and decodes the response into result unless it is nil.
// It returns the status, or 0 if the request fails.
func (c *compose) callAPI(method, node, path, body string, result any) int {
	c.t.Helper()
	req, err := http.NewRequest(method, "http://"+composeNodes[node]+":8081"+path, strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+composeToken)
	req.Header.Set("Content-Type", "application/json")
	client := http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Do(req)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	if result != nil {
		if err := json.NewDecoder(resp.Body).Decode(result); err != nil {
			c.t.Fatalf("%s %s of %s: %v", method, path, node, err)
		}
	}
	return resp.StatusCode
}

func (d *docker) testCompose(t *testing.T) {
	requireProgram(t, "dig")
	c := &compose{d, t}
	d.env = append(d.env, "GO_IMAGE="+builderImage, "DOCKER_BUILDKIT=0")
	t.Cleanup(func() {
		if t.Failed() {
			for node := range composeNodes {
				t.Logf("%s said:\n%s", node, tail(c.run("logs", "--no-color", "--tail=30", node), 30))
			}
		}
		c.run("down", "-v", "-t", "5")
	})
	c.run("up", "-d", "--build")
	for node := range composeNodes {
		eventually(t, node+" is healthy", func() bool {
			return d.run(t, "docker", "inspect", "-f", "{{.State.Health.Status}}", c.container(node)) == "healthy"
		})
	}
	t.Run("readme", func(t *testing.T) { (&compose{d, t}).testReadme() })
	t.Run("logs", func(t *testing.T) { (&compose{d, t}).run("exec", "-T", "fra", "/edge", "logs") })
	t.Run("steering", func(t *testing.T) { (&compose{d, t}).testSteering() })
	t.Run("purge", func(t *testing.T) { (&compose{d, t}).testPurge() })
	t.Run("kill", func(t *testing.T) { (&compose{d, t}).testKill() })
	t.Run("partition", func(t *testing.T) { (&compose{d, t}).testPartition() })
	t.Run("rolling restart", func(t *testing.T) { (&compose{d, t}).testRollingRestart() })
	t.Run("down", func(t *testing.T) { (&compose{d, t}).testDown() })
}

// awaitSteering waits until every DNS server sends each site's clients to that site's node, and no node
// is fenced.
func (c *compose) awaitSteering() {
	c.t.Helper()
	for server := range composeNodes {
		for site, address := range composeNodes {
			eventuallyWithin(c.t, 2*waitTimeout, server+" sends clients of "+site+" there", func() bool { return c.resolve(server, site) == address })
		}
	}
	for node := range composeNodes {
		eventually(c.t, node+" is not fenced", func() bool { return c.metric(node, "edge_purge_fenced") == 0 })
	}
}

// testReadme runs the commands of the Compose README in order. They are changed only as needed for
// Compose v1.
func (c *compose) testReadme() {
	c.awaitSteering()
	v1 := strings.NewReplacer("docker compose ", "docker-compose ", " --wait", "", " exec ", " exec -T ")
	var transcript [][2]string // each command and its output
	for _, fence := range regexp.MustCompile("(?ms)^```sh\n(.*?)^```$").FindAllStringSubmatch(readText(c.t, "../deploy/compose/README.md"), -1) {
		for line := range strings.Lines(fence[1]) {
			line = strings.TrimSpace(line)
			if killed := len(transcript) > 0 && strings.HasSuffix(transcript[len(transcript)-1][0], " kill sin"); killed {
				c.awaitFailover("fra", "sin")
			}
			transcript = append(transcript, [2]string{line, c.runLine(v1.Replace(line))})
			if strings.Contains(line, " up -d ") {
				c.awaitSteering() // replaces --wait
				c.awaitShield()
			}
		}
	}
	c.awaitSteering()
	want := []struct{ line, says string }{
		{`^docker compose .* up -d --build --wait$`, ``},
		{`^curl `, `200 OK(?s:.*)Cache-Status: fra;`},
		{`^curl `, `"node": "fra"(?s:.*)"node": "iad"(?s:.*)"node": "sin"`},
		{`^for .*alone`, `^$`},
		{`^for .*www`, `^$`},
		{`^curl .*stats$`, `"/favicon.ico": 3,(?s:.*)"/robots.txt": 1\b`},
		{`^dig .*192\.0\.2\.0/24`, `^` + composeNodes["fra"] + `\n$`},
		{`^dig .*203\.0\.113\.0/24`, `^` + composeNodes["sin"] + `\n$`},
		{`^docker compose .* kill sin$`, ``},
		{`^dig .*203\.0\.113\.0/24`, `^(` + composeNodes["fra"] + `|` + composeNodes["iad"] + `)\n$`},
		{`^docker compose .* start sin$`, ``},
		{`^docker compose .* exec fra /edge nodes$`, `(?m)^fra(?s:.*)^iad(?s:.*)^sin`},
	}
	if len(transcript) != len(want) {
		c.t.Fatalf("README.md has %d commands, and %d are known here: %q", len(transcript), len(want), transcript)
	}
	for i, w := range want {
		if !regexp.MustCompile(w.line).MatchString(transcript[i][0]) || !regexp.MustCompile(w.says).MatchString(transcript[i][1]) {
			c.t.Errorf("%s says\n%s\nwant %s", transcript[i][0], transcript[i][1], w.says)
		}
	}
}

// awaitShield waits until the other nodes fetch through the shield.
func (c *compose) awaitShield() {
	for _, node := range []string{"iad", "sin"} {
		eventually(c.t, node+" asks the shield", func() bool {
			_, cacheStatus := c.get(composeNodes[node], "/?"+strconv.FormatInt(time.Now().UnixNano(), 10))
			return strings.HasSuffix(cacheStatus, "detail=peer")
		})
	}
}

// runLine runs a shell command in the repository's root, and returns its output.
func (c *compose) runLine(line string) string {
	c.t.Helper()
	cmd := c.command("sh", "-c", line)
	cmd.Dir, cmd.Env = "..", append(cmd.Env, "COMPOSE_PROJECT_NAME=edgee2e")
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.t.Errorf("%s: %v\n%s", line, err, tail(string(out), 40))
	}
	return string(out)
}

// testDown stops the containers with the README's command.
func (c *compose) testDown() {
	line := regexp.MustCompile("`(docker compose \\S+ \\S+ down)`").FindStringSubmatch(readText(c.t, "../deploy/compose/README.md"))
	if line == nil {
		c.t.Fatal("README.md does not say how to end it")
	}
	c.runLine(strings.Replace(line[1], "docker compose", "docker-compose", 1))
	if left := c.run("ps", "-q"); left != "" {
		c.t.Errorf("still there: %s", left)
	}
}

// awaitFailover waits until a node's DNS server sends the clients of a site to another node.
func (c *compose) awaitFailover(server, site string) {
	c.t.Helper()
	eventuallyWithin(c.t, 15*time.Second, "the DNS of "+server+" sends clients of "+site+" elsewhere", func() bool {
		a := c.resolve(server, site)
		return a != "" && a != composeNodes[site]
	})
}

func (c *compose) testSteering() {
	c.awaitSteering()
	for site := range composeNodes {
		if status, cacheStatus := c.get(c.resolve("fra", site), "/"); status != 200 || !strings.HasPrefix(cacheStatus, site+";") {
			c.t.Errorf("clients of %s got %d from %q", site, status, cacheStatus)
		}
	}
}

// warmCaches requests a path until it is a hit on every node.
func (c *compose) warmCaches(path string) {
	c.t.Helper()
	for node, address := range composeNodes {
		eventually(c.t, node+" has stored "+path, func() bool {
			_, cacheStatus := c.get(address, path)
			return strings.Contains(cacheStatus, "; hit")
		})
	}
}

// fenceCount returns how often a node has been fenced since it started.
func (c *compose) fenceCount(node string) int { return c.metric(node, "edge_purge_fences_total") }

// metric returns a node's metric, or -1 if it is unavailable.
func (c *compose) metric(node, name string) int {
	req, err := http.NewRequest("GET", "http://"+composeNodes[node]+":8081/metrics", nil)
	if err != nil {
		c.t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+composeToken)
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Do(req)
	if err != nil {
		return -1
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	m := regexp.MustCompile(`(?m)^` + name + ` (\d+)$`).FindSubmatch(text)
	if m == nil {
		return -1
	}
	n, _ := strconv.Atoi(string(m[1]))
	return n
}

// isIsolated reports whether a node considers all other nodes dead. It runs the query inside the
// container, which may be off the network.
func (c *compose) isIsolated(node string) bool {
	out, err := c.command("docker", "exec", c.container(node), "/edge", "nodes", "--json").Output()
	var all struct {
		Nodes []struct {
			Self   bool
			Status string
		}
	}
	if err != nil || json.Unmarshal(out, &all) != nil {
		return false
	}
	dead := 0
	for _, n := range all.Nodes {
		if !n.Self && n.Status == "dead" {
			dead++
		}
	}
	return dead == len(composeNodes)-1
}

type receipt struct {
	ID    string
	State string
	Nodes []struct{ Node, State string }
}

func (c *compose) testPurge() {
	c.warmCaches("/")
	var r receipt
	if status := c.callAPI("POST", "iad", "/v1/purges?wait=all&timeout=10s", `{"urls": ["http://`+composeNodes["fra"]+`:8080/", "http://`+composeNodes["iad"]+`:8080/", "http://`+composeNodes["sin"]+`:8080/"]}`, &r); status != 200 {
		c.t.Fatalf("the purge: %d %+v", status, r)
	}
	if len(r.Nodes) != 3 {
		c.t.Errorf("the receipt is of %+v", r.Nodes)
	}
	for _, n := range r.Nodes {
		if n.State != "applied" && n.State != "swept" {
			c.t.Errorf("%s is %s", n.Node, n.State)
		}
	}
	for node, address := range composeNodes {
		if _, cacheStatus := c.get(address, "/"); strings.Contains(cacheStatus, "; hit") {
			c.t.Errorf("%s has not forgotten: %s", node, cacheStatus)
		}
	}
}

func (c *compose) testKill() {
	c.run("kill", "sin")
	for _, server := range []string{"fra", "iad"} {
		c.awaitFailover(server, "sin")
	}
	if status, cacheStatus := c.get(c.resolve("iad", "sin"), "/"); status != 200 {
		c.t.Errorf("and there they get %d %s", status, cacheStatus)
	}
	c.run("start", "sin")
	eventually(c.t, "sin was fenced until it had compared with the others", func() bool { return c.fenceCount("sin") > 0 })
	c.awaitSteering()
}

// The other nodes remove a partitioned node from DNS. When it returns, it is fenced until it has
// applied the purges that it missed.
func (c *compose) testPartition() {
	c.warmCaches("/robots.txt")
	before := c.fenceCount("sin")
	id := c.container("sin")
	c.docker.run(c.t, "docker", "network", "disconnect", "edgee2e_cdn", id)
	c.awaitFailover("fra", "sin")
	var r receipt
	if status := c.callAPI("POST", "fra", "/v1/purges", `{"all": true}`, &r); status/100 != 2 {
		c.t.Fatalf("the purge: %d", status)
	}
	eventuallyWithin(c.t, 15*time.Second, "the receipt lists sin as unreachable", func() bool {
		c.callAPI("GET", "fra", "/v1/purges/"+r.ID, "", &r)
		for _, n := range r.Nodes {
			if n.Node == "sin" {
				return n.State == "unreachable"
			}
		}
		return false
	})
	// By then the purge is no longer gossiped, so sin learns that it has missed a purge before it
	// receives the entry.
	eventuallyWithin(c.t, 2*waitTimeout, "sin takes the others for dead", func() bool { return c.isIsolated("sin") })
	c.docker.run(c.t, "docker", "network", "connect", "--ip", composeNodes["sin"], "edgee2e_cdn", id)
	eventuallyWithin(c.t, 2*waitTimeout, "sin is fenced when it is back", func() bool { return c.fenceCount("sin") > before })
	if status, cacheStatus := c.get(composeNodes["sin"], "/robots.txt"); status != 200 || strings.Contains(cacheStatus, "; hit") {
		c.t.Errorf("sin answers %d with what was purged while it was away: %s", status, cacheStatus)
	}
	eventually(c.t, "the receipt is complete", func() bool {
		c.callAPI("GET", "fra", "/v1/purges/"+r.ID, "", &r)
		for _, n := range r.Nodes {
			if n.State != "applied" && n.State != "swept" {
				return false
			}
		}
		return len(r.Nodes) == 3
	})
	c.awaitSteering()
}

// A rolling restart under load loses no request if clients fall back to the next address.
func (c *compose) testRollingRestart() {
	ctx, stop := context.WithCancel(context.Background())
	var sent, lost atomic.Int64
	var clients sync.WaitGroup
	for site := range composeNodes {
		clients.Go(func() {
			for ctx.Err() == nil {
				sent.Add(1)
				if !c.fetchFromAny(site) {
					lost.Add(1)
				}
			}
		})
	}
	for node := range composeNodes {
		c.run("restart", "-t", "30", node)
		eventually(c.t, node+" is healthy", func() bool {
			return c.docker.run(c.t, "docker", "inspect", "-f", "{{.State.Health.Status}}", c.container(node)) == "healthy"
		})
		c.awaitSteering()
	}
	stop()
	clients.Wait()
	if lost.Load() > 0 || sent.Load() < 100 {
		c.t.Errorf("%d requests of %d were lost", lost.Load(), sent.Load())
	}
}

// fetchFromAny tries the nearest node and then the others, like a client with several addresses. It
// reports whether any request succeeded.
func (c *compose) fetchFromAny(site string) bool {
	addresses := []string{composeNodes[site]}
	for other, address := range composeNodes {
		if other != site {
			addresses = append(addresses, address)
		}
	}
	for _, address := range addresses {
		if status, _ := c.get(address, "/"); status == 200 {
			return true
		}
	}
	return false
}
