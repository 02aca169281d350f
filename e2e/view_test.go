package e2e

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"edgecdn/admin"
)

const viewConfig = `node: %s
data: "{data}"
admin:
  listen: "{admin}"
  tokens:
    - {name: ops, sha256: "%s", scopes: [read, requests, purge, config, drain, measures]}
    - {name: reader, sha256: "%s", scopes: [read]}
server: {http: ["{http}"], https: ["{https}"], forwarded: {trust: [%s]}}
cluster: {listen: "%s", site: %s, place: {lat: 40, lon: %d}, seeds: ["%s"], secret_file: "%s", share_timeout: 20s}
origins:
  web: {url: "http://%s", endpoints: [{address: "%[10]s"}, {address: "%s"}], health: {type: http, path: /healthz, interval: 1s}}
  dead: {url: "http://%s"}
hosts:
  - names: [www.example.com]
    origin: web
    routes:
      - {path: /dead, origin: dead}
      - {path: /bypass, cache: {bypass: true}}
      - {path: /closed, access: {allow: [192.0.2.1]}}
      - {path: /anonymous, request: {remove: [x-request-id]}, response: {remove: [x-request-id]}}
      - path: /bypass/more/*
        cache:
          bypass: true
    rules:
      - {when: {query: [preview]}, cache: {bypass: true}}
`

// viewCluster is a cluster in front of an origin with two endpoints. Node b trusts loopback as a proxy.
type viewCluster struct {
	nodes                        []*node
	operatorToken, readOnlyToken string // tokens
	secondEndpoint               *httptest.Server
	failNext                     atomic.Bool
	slowResponseGate             sync.RWMutex // while locked, responses to /slow block
}

func (v *viewCluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Cache-Control", "max-age=3600")
	h.Set("Saw-Id", r.Header.Get("X-Request-Id"))
	h.Set("Saw-Traceparent", r.Header.Get("Traceparent"))
	h["X-Request-Id"] = r.Header["X-Request-Id"] // as many frameworks do
	switch r.URL.Path {
	case "/cart":
		h.Set("Cache-Control", "private")
	case "/large":
		w.Write(make([]byte, 5<<20))
	case "/vary":
		h.Set("Vary", "Accept-Language")
	case "/events":
		h.Set("Content-Type", "text/event-stream")
		for range time.Tick(100 * time.Millisecond) {
			io.WriteString(w, "data: news\n\n")
			if http.NewResponseController(w).Flush() != nil {
				return
			}
		}
	case "/slow":
		v.slowResponseGate.RLock()
		defer v.slowResponseGate.RUnlock()
	case "/flaky":
		if v.failNext.Swap(false) {
			w.WriteHeader(503)
		}
	}
	io.WriteString(w, "content")
}

// startViewCluster starts up to three nodes, named a, b and c. Each letter of sites is one node's site.
func startViewCluster(t *testing.T, sites string) *viewCluster {
	nodes := len(sites)
	v := new(viewCluster)
	var opsHash, readerHash string
	v.operatorToken, opsHash = admin.NewToken()
	v.readOnlyToken, readerHash = admin.NewToken()
	first := v.listen(t, freeAddress(t))
	v.secondEndpoint = v.listen(t, freeAddress(t))
	secret, dead, gossip := filepath.Join(t.TempDir(), "secret"), freeAddress(t), []string{freeAddress(t), freeAddress(t), freeAddress(t)}
	writeFile(t, secret, "the secret of all nodes\n")
	for i := range nodes {
		n, _ := startConfigured(t, fmt.Sprintf(viewConfig, "abc"[i:i+1], opsHash, readerHash, map[int]string{1: "127.0.0.1"}[i],
			gossip[i], sites[i:i+1], 90*i-90, gossip[0], secret, first.Listener.Addr(), v.secondEndpoint.Listener.Addr(), dead))
		v.nodes = append(v.nodes, n)
	}
	for i := range nodes {
		eventually(t, "all nodes serve", func() bool { return strings.Count(v.runEdge(t, i, "top"), "  serving  ") == nodes })
	}
	return v
}

func (v *viewCluster) listen(t *testing.T, address string) *httptest.Server {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	s := &httptest.Server{Listener: listener, Config: &http.Server{Handler: v}}
	s.Start()
	t.Cleanup(s.Close)
	return s
}

func (v *viewCluster) runEdge(t *testing.T, node int, args ...string) string {
	t.Helper()
	return edge(t, append(args, "--admin", v.nodes[node].admin, "--token", v.operatorToken)...)
}

// awaitOutput repeats an edge command against the first node until its output matches pattern.
func (v *viewCluster) awaitOutput(t *testing.T, pattern string, args ...string) {
	t.Helper()
	var last string
	defer func() {
		if t.Failed() {
			t.Log(last)
		}
	}()
	eventually(t, fmt.Sprint(args, " prints ", pattern), func() bool {
		stdout, stderr, _ := run(t, filepath.Join(binDir, "edge"), append(args, "--admin", v.nodes[0].admin, "--token", v.operatorToken)...)
		last = stdout + stderr
		return regexp.MustCompile(pattern).MatchString(last)
	})
}

// get requests target from a node and returns the response header. headers are lines like "Name:
// value".
func (v *viewCluster) get(t *testing.T, node int, target string, headers ...string) http.Header {
	req, _ := http.NewRequest("GET", "http://"+v.nodes[node].http+target, nil)
	req.Host = "www.example.com"
	for _, line := range headers {
		name, value, _ := strings.Cut(line, ": ")
		req.Header.Add(name, value)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Error(err)
		return nil
	}
	defer resp.Body.Close()
	io.Copy(io.Discard, resp.Body)
	return resp.Header
}

// awaitLogLine waits for the access log line with the request ID in h. pattern must match the text
// after the ID.
func (v *viewCluster) awaitLogLine(t *testing.T, node int, h http.Header, pattern string) {
	t.Helper()
	line := regexp.MustCompile(`"id":"` + h.Get("X-Request-Id") + `"` + pattern)
	eventually(t, "the access log has "+line.String(), func() bool { return line.MatchString(v.nodes[node].output.String()) })
}

func TestRequestIDsAndLogFields(t *testing.T) {
	v := startViewCluster(t, "x")
	const parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	h := v.get(t, 0, "/page", "X-Request-Id: forged", "Traceparent: "+parent)
	if id := h["X-Request-Id"]; len(id) != 1 || len(id[0]) != 16 || h.Get("Saw-Id") != id[0] || h.Get("Saw-Traceparent") != parent {
		t.Errorf("a miss: %v", h)
	}
	v.awaitLogLine(t, 0, h, `,"trace":"`+parent[3:35]+`","origin":"web","endpoint":"127[^"]+","tries":1,"fetch_ms":`)
	if h = v.get(t, 0, "/page"); h["X-Request-Id"] != nil {
		t.Errorf("a hit: %v", h)
	}
	if h = v.get(t, 0, "/anonymous"); h.Get("X-Request-Id")+h.Get("Saw-Id") != "" {
		t.Errorf("a route that removes the field: %v", h)
	}
	for range 2 { // the second is a hit-for-miss
		v.awaitLogLine(t, 0, v.get(t, 0, "/cart"), `.*"uncacheable":"private"`)
	}
	v.awaitLogLine(t, 0, v.get(t, 0, "/dead"), `,"origin":"dead".*"error":"connection_refused"`)
	v.nodes[0].awaitOutput(t, `"refused":"address not allowed","id":"`+v.get(t, 0, "/closed").Get("X-Request-Id")+`"`)

	v.failNext.Store(true)
	v.awaitOutput(t, `fetch +origin web.*\nattempt 1 +127\S+ 503 after.*\nattempt 2 +127\S+ 200 after`, "logs", v.get(t, 0, "/flaky").Get("X-Request-Id"))

	var wg sync.WaitGroup
	defer wg.Wait()
	v.slowResponseGate.Lock()
	release := sync.OnceFunc(v.slowResponseGate.Unlock)
	defer release()
	for range 2 {
		wg.Go(func() { v.get(t, 0, "/slow") })
	}
	writeFile(t, filepath.Join(v.nodes[0].dataDir, admin.TokenFile), v.operatorToken)
	eventually(t, "one request waits for the other", func() bool { return strings.Contains(v.nodes[0].metrics(t), "collapsed_total 1\n") })
	release()
	v.awaitOutput(t, `"origin":"web".*"shared_with":"[0-9a-f]{16}"`, "logs", "--json", "--path", "/slow")
}

func TestCommandsSeeAllNodes(t *testing.T) {
	t.Parallel()
	v := startViewCluster(t, "xy")
	if h := v.get(t, 1, "/cart", "X-Request-Id: from-the-proxy"); h.Get("Saw-Id") != "from-the-proxy" {
		t.Errorf("the id of a trusted proxy: %v", h)
	}
	v.get(t, 1, "/cart", "X-Forwarded-For: 8.8.8.8")
	v.nodes[1].awaitOutput(t, `"client":"8.8.8.8","country":"US","node":"b"`, `"client":"127.0.0.1","node":"b"`)
	v.awaitOutput(t, `(?s) on b\n.*uncacheable: origin says private`, "logs", "from-the-proxy")
	for line := range strings.Lines(strings.TrimSpace(readManual(t).take(t, "monitoring.md", "edge explain"))) {
		if v.runEdge(t, 1, strings.Fields(line)[1:]...) == "" {
			t.Errorf("%s prints nothing", line)
		}
	}
	v.awaitOutput(t, `is not in any node's recent requests`, "logs", "unknown")
	v.awaitOutput(t, `www.example.com/cart +origin says private`, "top")
	v.awaitOutput(t, `\nb .*origin says private`, "explain", "http://www.example.com/cart")
	v.awaitOutput(t, `responds with 403 itself: address not allowed`, "explain", "www.example.com/closed")
	v.awaitOutput(t, `(?s)key +https://www.example.com/closed.*no recent GET is recorded`, "explain", "www.example.com/closed", "--client", "192.0.2.1")
	v.awaitOutput(t, `method is not cached`, "explain", "www.example.com/call", "-XPOST", "-H", "Content-Type: application/grpc")
	v.awaitOutput(t, `responds with 421 itself`, "explain", "other.example.com")

	follow := start(t, filepath.Join(binDir, "edge"), "logs", "-f", "-n0", "--outcome", "hit", "--admin", v.nodes[0].admin, "--token", v.operatorToken)
	v.runEdge(t, 1, "purge", "--wait", "--prefix", "www.example.com/a")
	eventually(t, "edge logs -f shows a hit of the other node", func() bool {
		v.get(t, 1, "/a/page")
		return strings.Contains(follow.output.String(), " b 200 hit ")
	})
	v.awaitOutput(t, `(?s)60 minutes, by max-age.*ago by ops: prefix www.example.com/a\n.*\nb +memory[^\n]*serves from cache`, "explain", "http://www.example.com/a/page")

	for range 3 {
		v.get(t, 1, "/dead")
	}
	v.awaitOutput(t, `^CRITICAL  origin dead is down: \S+ refuses connections; if other nodes reach it, run edge nodes out b \(on b, for \d`, "status")
	v.awaitOutput(t, `^(\S+ b 502 error .*/dead  \(connection refused\).*\n)+$`, "logs", "--outcome", "error")
	v.awaitOutput(t, `ms  127\.0\.0\.1 +GET \S+/dead`, "logs", "--client", "127.0.0.0/8")
	v.awaitOutput(t, `^$`, "logs", "--client", "192.0.2.99")
	v.awaitOutput(t, `"status":502,.*"kind":"uncacheable"`, "logs", "--json", "--path", "/dead")
	for path, line := range map[string]string{"/bypass": "18", "/bypass/more/page": "23", "/page?preview=1": "25"} {
		v.get(t, 1, path)
		v.awaitOutput(t, `\(cache.bypass is set at \S+edge.yaml:`+line+`\)`, "logs", "--path", path)
		v.awaitOutput(t, `\nb .*cache.bypass is set at \S+edge.yaml:`+line+`\n`, "explain", "http://www.example.com"+path)
	}
	var hashes []string
	eventually(t, "both nodes report to both", func() bool {
		hashes = regexp.MustCompile(`"hosts_hash":"\w{8}"`).FindAllString(v.runEdge(t, 0, "top", "--json")+v.runEdge(t, 1, "top", "--json"), -1)
		return len(hashes) == 4
	})
	if len(slices.Compact(hashes)) != 1 {
		t.Errorf("two nodes with the same hosts, seen from both: %q", hashes)
	}
	_, stderr, code := run(t, filepath.Join(binDir, "edge"), "logs", "--admin", v.nodes[0].admin, "--token", v.readOnlyToken)
	if code != 1 || !regexp.MustCompile(`add "requests" to its scopes at \S+edge.yaml:7\n`).MatchString(stderr) {
		t.Errorf("without the scope: %d, %s", code, stderr)
	}
}

func TestPeerHitsAreNotOriginFetches(t *testing.T) {
	v, path, tried := startViewCluster(t, "xx"), "", 0
	eventually(t, "the nodes share", func() bool { // vary only the query, so this adds just one row to the top list
		tried++
		return strings.Contains(strings.Join(v.get(t, 0, fmt.Sprint("/shared/first?", tried)).Values("Cache-Status"), ","), "b;")
	})
	eventually(t, "a URL that b owns comes to a from there", func() bool {
		tried++
		path = fmt.Sprint("/shared/", tried)
		return strings.Contains(v.runEdge(t, 0, "explain", "http://www.example.com"+path), "fetches from node b") &&
			!strings.Contains(v.get(t, 1, path).Get("Cache-Status"), "a;") && strings.Contains(v.get(t, 0, path).Get("Cache-Status"), "b; hit")
	})
	v.awaitOutput(t, `\(stored on another node\)`, "logs", "--node", "a", "--path", path)
	if top := v.runEdge(t, 0, "top"); !regexp.MustCompile(`\n(1\.0|0\.\d) +www.example.com` + path + " ").MatchString(top) {
		t.Errorf("not one fetch:\n%s", top)
	}
}

// edge explain predicts whether edge get is a hit. Package cache has the same test with expiry, disks
// and restarts.
func TestExplainAgreesWithGet(t *testing.T) {
	full(t)
	v, rng, hits := startViewCluster(t, "x"), rand.New(rand.NewPCG(31, 15)), 0
	writeFile(t, filepath.Join(v.nodes[0].dataDir, admin.TokenFile), v.operatorToken) // for awaitMetric
	pick := func(all ...string) string { return all[rng.IntN(len(all))] }
	for step := range 80 {
		path := pick("/page", "/page?a=1", "/p%61ge", "/vary", "/vary", "/cart", "/bypass", "/closed")
		if rng.IntN(10) == 0 {
			v.runEdge(t, 0, "purge", pick("--soft", "--wait"), "http://www.example.com"+path)
		}
		request := []string{"http://" + v.nodes[0].http + path, "-H", "Host: www.example.com",
			"-H", pick("Accept-Language: de", "Accept-Language: en", "Authorization: Bearer x", "Cookie: a=b", "Accept-Encoding: br", "Cache-Control: no-cache")}
		explained := v.runEdge(t, 0, append([]string{"explain"}, request...)...)
		got, _, _ := run(t, filepath.Join(binDir, "edge"), append([]string{"get"}, request...)...)
		awaitMetric(t, v.nodes[0], 0, "edge_cache_fills") // a guest fetch must not end between the next two commands
		hit := strings.Contains(got, "a; hit")
		if hit != strings.Contains(explained, "serves from cache") {
			t.Fatalf("step %d: %q\n%s\n%s", step, request, explained, got)
		}
		if hit {
			hits++
		}
	}
	if hits < 10 {
		t.Errorf("only %d hits", hits)
	}
}

func TestPurgeWaitCountsAllNodes(t *testing.T) {
	t.Parallel()
	v := startViewCluster(t, "xyz")
	var out string
	eventually(t, "every node reports its count in time", func() bool {
		for _, node := range []int{1, 2} { // each is alone in its PoP, so node 0 gets no copy
			eventually(t, "the page is a hit", func() bool { return strings.Contains(v.get(t, node, "/page").Get("Cache-Status"), "; hit") })
		}
		out = v.runEdge(t, 0, "purge", "--wait", "www.example.com/page")
		return !strings.Contains(out, "no final count")
	})
	if wantAll(t, out, `(applied|swept) +2 +(about )?0 +3 of 3\n`); strings.Contains(out, "nothing") {
		t.Error(out)
	}
}
