package e2e

// These tests cover the division of a node among clients and origins (docs/reference/limits.md#who-shares-what).

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
)

const (
	greedyHost, neighbourHost = "greedy.test", "neighbour.test" // their origins are named greedy and neighbour
	// largeBodyBytes is too large for the memory cache, so that such a body needs a write buffer.
	largeBodyBytes = 2 << 20
)

// sharedResource says how to use up one limit, and how to see that some of it is left.
type sharedResource struct {
	name   string // the label resource, and what distinguishes the case
	limits string // keys of server.limits
	origin string // keys of the greedy origin
	shield bool   // the node fetches through another

	// hold is the target of the requests that hold one unit each. # stands for their number.
	hold string
	// manyNames gives each of those requests its own host name.
	manyNames bool
	// gauge is the metric that counts those units. Without it, the origin counts its open requests.
	gauge string
	// oneAddress and manyAddresses are the units that they get. If oneAddress is 0, clients have no share.
	// If manyAddresses is 0, the number depends on the sizes of buffers.
	oneAddress, manyAddresses int
	// fullMetric counts the refusals of many addresses if they can take everything, because only clients have shares.
	fullMetric string
	// probe reports whether a request to a host gets a unit.
	probe func(s *shareSites, host string) bool
	// problem is what edge status says once the greedy origin holds its whole share.
	problem string
}

var sharedResources = []sharedResource{
	{
		name: "handlers", limits: "handlers: 45, lasting: 45", hold: "/hang?#", oneAddress: 36, manyAddresses: 40,
		probe: (*shareSites).getsPage, problem: "the handlers",
	},
	{
		name: "handlers of one fetch", limits: "handlers: 45, lasting: 45", origin: "concurrency: 8",
		hold: "/hang", gauge: "edge_handlers", oneAddress: 36, manyAddresses: 40,
		probe: (*shareSites).getsPage, problem: "the handlers",
	},
	{
		name: "handlers of event streams", limits: "handlers: 45", hold: "/events?#", gauge: "edge_lasting", oneAddress: 36, manyAddresses: 40,
		probe: (*shareSites).getsPage, problem: "the handlers",
	},
	{
		name: "lasting", limits: "lasting: 45", hold: "/events?#", gauge: "edge_lasting", oneAddress: 36, manyAddresses: 40,
		probe: (*shareSites).getsEvents, problem: "the long-lived requests",
	},
	{
		name: "origin_concurrency", origin: "concurrency: 45, queue: 0", hold: "/page?hang=#", oneAddress: 36, manyAddresses: 40,
		probe: (*shareSites).getsPage,
	},
	{
		name: "origin_connections", origin: "connections: 45, dial_timeout: 2s, retries: {max: 0}",
		hold: "/page?hang=#", oneAddress: 36, manyAddresses: 40, probe: (*shareSites).getsPage,
	},
	{
		name: "origin_lasting", origin: "lasting: 45", hold: "/events?#", gauge: "edge_lasting", oneAddress: 40, manyAddresses: 45,
		fullMetric: "edge_origin_lasting_refused_total", probe: (*shareSites).getsEvents,
	},
	{name: "write_buffers", hold: "/large?hang=#", manyNames: true, probe: (*shareSites).storesLargeFile},
	{
		name: "peer_requests", limits: "handlers: 2500", shield: true, hold: "/hang/#", manyAddresses: 1024,
		probe: (*shareSites).usesShield, problem: "the requests to another node",
	},
}

// Each resource is held until it is refused: first by one address, and then by many for one origin.
func TestNobodyTakesTheWholeNode(t *testing.T) {
	t.Parallel()
	for _, r := range sharedResources {
		t.Run(r.name, func(t *testing.T) {
			s := startShareSites(t, r)
			if r.oneAddress > 0 {
				s.holdUntilRefused(r.oneAddress, func(int) string { return "192.0.2.1" })
				s.wantUnit("another client of the same site", greedyHost)
				s.wantUnit("a client of another site", neighbourHost)
				s.wantProblem("")
				s.release()
			}
			s.holdUntilRefused(r.manyAddresses, func(i int) string { return fmt.Sprintf("10.%d.%d.1", i/250, i%250) })
			s.wantUnit("a client of another site", neighbourHost)
			s.wantProblem(r.problem)
			s.release()
		})
	}
}

// awaitEmptyLedgers waits until nobody holds a share of any limit.
func awaitEmptyLedgers(t *testing.T, n *node) {
	t.Helper()
	var held []string
	defer func() {
		if len(held) > 0 {
			t.Errorf("want no holders, got %q", held)
		}
	}()
	eventually(t, "all shares are released", func() bool {
		held = nil
		ledgers := 0
		for line := range strings.Lines(n.metrics(t)) {
			if !strings.HasPrefix(line, "edge_share_holders{") {
				continue
			}
			ledgers++
			if !strings.HasSuffix(line, " 0\n") {
				held = append(held, line)
			}
		}
		return ledgers > 0 && len(held) == 0
	})
}

// shareSites is a node with two sites, whose origins are the same server.
type shareSites struct {
	sharedResource
	t      *testing.T
	node   *node
	client *client
	probes int

	open atomic.Int64 // requests that the origin holds
	// holding ends the requests that hold units, at the clients and at the origin.
	holding atomic.Pointer[context.Context]
	hangUp  context.CancelFunc
}

func startShareSites(t *testing.T, r sharedResource) *shareSites {
	s := &shareSites{sharedResource: r, t: t}
	s.beginHolding()
	origin := httptest.NewServer(s)
	t.Cleanup(origin.Close)
	const format = `data: "{data}"
admin: {listen: "{admin}"}
server: {http: ["{http}"], https: [], forwarded: {trust: [127.0.0.1]}, access_log: {format: "off"}, limits: {connections_per_address: 5000, %s}}
store: {memory: {bytes: 32MiB}}
origins: {greedy: {url: %[2]q, %[3]s %[4]s}, neighbour: {url: %[2]q, %[3]s}}
hosts: [{names: [greedy.test, "*.greedy.test"], origin: greedy}, {names: [neighbour.test], origin: neighbour}]
`
	if r.shield {
		s.startWithShield(fmt.Sprintf(format, r.limits, origin.URL, "shield: fra,", r.origin))
		return s
	}
	s.start(fmt.Sprintf(format, r.limits, origin.URL, "", r.origin))
	return s
}

func (s *shareSites) start(config string) {
	s.node, _ = startConfigured(s.t, config)
	transport := &http.Transport{DisableKeepAlives: true}
	s.client = &client{Client: &http.Client{Transport: transport}, name: "h1", baseURL: "http://" + s.node.http}
}

func (s *shareSites) startWithShield(config string) {
	const cluster = `node: %[1]s
cluster: {site: %[1]s, listen: %[2]q, seeds: [%[3]q], secrets: [0123456789abcdef0123456789abcdef], share_timeout: 20s}
`
	addresses := freeAddresses(s.t, "127.0.0.1", "127.0.0.1")
	startConfigured(s.t, config+fmt.Sprintf(cluster, "fra", addresses[0], addresses[1]))
	s.start(config + fmt.Sprintf(cluster, "sin", addresses[1], addresses[0]))
	eventuallyWithin(s.t, 2*waitTimeout, "the node uses its shield", func() bool { return s.usesShield(greedyHost) })
}

func (s *shareSites) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	holding := *s.holding.Load()
	hangs := strings.Contains(r.RequestURI, "hang")
	w.Header().Set("Cache-Control", "max-age=3600")
	switch {
	case r.URL.Path == "/events":
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("Content-Type", "text/event-stream")
		sendEvents(w, "data: hello\n\n")
		hangs = true
	case r.URL.Path == "/large":
		sent := largeBodyBytes
		if hangs {
			sent = 64 << 10
		}
		w.Header().Set("Content-Length", strconv.Itoa(largeBodyBytes))
		w.Write(make([]byte, sent))
		http.NewResponseController(w).Flush()
	}
	if !hangs {
		return
	}
	s.open.Add(1)
	defer s.open.Add(-1)
	select {
	case <-holding.Done():
		w.Header().Set("Cache-Control", "no-store")
	case <-r.Context().Done():
	}
}

func (s *shareSites) beginHolding() {
	ctx, cancel := context.WithCancel(s.t.Context())
	s.holding.Store(&ctx)
	s.hangUp = cancel
}

// release ends all requests, and checks that they have left nothing in a ledger.
func (s *shareSites) release() {
	s.t.Helper()
	s.hangUp()
	eventually(s.t, "the origin holds no request", func() bool { return s.open.Load() == 0 })
	awaitEmptyLedgers(s.t, s.node)
	s.beginHolding()
}

func (s *shareSites) newRequest(host, target, address string) *http.Request {
	req := s.client.request(s.t, http.MethodGet, target, nil)
	req.Host = host
	req.Header.Set("X-Forwarded-For", address)
	return req
}

// holdOne sends a request that stays open until release.
func (s *shareSites) holdOne(number int, address string) {
	target := strings.Replace(s.hold, "#", strconv.Itoa(number), 1)
	host := greedyHost
	if s.manyNames {
		host = fmt.Sprintf("%d.%s", number, greedyHost)
	}
	req := s.newRequest(host, target, address).WithContext(*s.holding.Load())
	go s.client.tryDo(req)
}

func (s *shareSites) held() int {
	if s.gauge == "" {
		return int(s.open.Load())
	}
	return int(metricSum(s.t, s.node, s.gauge))
}

func (s *shareSites) refusals() float64 {
	resource, _, _ := strings.Cut(s.name, " ")
	return metricSum(s.t, s.node, "edge_share_refused_total", fmt.Sprintf("resource=%q", resource))
}

// holdUntilRefused checks that the addresses get want units, and no more. With 0, any number will do.
func (s *shareSites) holdUntilRefused(want int, address func(i int) string) {
	s.t.Helper()
	const batch, unitsMax = 64, 640
	before := s.refusals()
	sent := 0
	for sent < cmp.Or(want, unitsMax) && s.refusals() == before {
		for range min(batch, cmp.Or(want, unitsMax)-sent) {
			s.holdOne(sent, address(sent))
			sent++
		}
		eventually(s.t, fmt.Sprintf("%d requests are open", sent), func() bool { return s.held() == sent })
	}
	if want > 0 && s.refusals() != before {
		s.t.Fatalf("a refusal for a share among the first %d requests, want none", want)
	}
	s.holdOne(sent, address(sent))
	if want == s.manyAddresses && s.fullMetric != "" {
		awaitMetric(s.t, s.node, before+1, s.fullMetric)
		return
	}
	eventually(s.t, fmt.Sprintf("request %d is refused for its share", sent+1), func() bool { return s.refusals() > before })
}

func (s *shareSites) wantUnit(who, host string) {
	s.t.Helper()
	if !s.probe(s, host) {
		s.t.Errorf("%s was refused, want it served", who)
	}
}

// wantProblem checks that edge status names the greedy origin for a resource, or no origin if that is "".
func (s *shareSites) wantProblem(resource string) {
	s.t.Helper()
	want := 0
	if resource != "" {
		want = 1
	}
	status, _, _ := run(s.t, s.node.program, "status", "--data", s.node.dataDir)
	named := strings.Count(status, "origin greedy holds its whole share of "+resource)
	if status == "" || named != want || strings.Contains(status, "origin neighbour") {
		s.t.Errorf("want the greedy origin named %d times, and never its neighbour, in:\n%s", want, status)
	}
}

// newTarget returns a path with a query that no request has had.
func (s *shareSites) newTarget(path string) string {
	s.probes++
	return fmt.Sprintf("%s?probe=%d", path, s.probes)
}

// visit requests a target as an ordinary visitor. It returns the status and Cache-Status.
func (s *shareSites) visit(host, target string) (int, string) {
	resp, err := s.client.Do(s.newRequest(host, target, "198.51.100.1"))
	noError(s.t, err)
	defer resp.Body.Close()
	if !strings.HasPrefix(target, "/events") {
		_, err = io.Copy(io.Discard, resp.Body)
		noError(s.t, err)
	}
	return resp.StatusCode, strings.Join(resp.Header.Values("Cache-Status"), ", ")
}

func (s *shareSites) getsPage(host string) bool {
	status, _ := s.visit(host, s.newTarget("/page"))
	return status == http.StatusOK
}

func (s *shareSites) getsEvents(host string) bool {
	status, _ := s.visit(host, s.newTarget("/events"))
	return status == http.StatusOK
}

func (s *shareSites) storesLargeFile(host string) bool {
	target := s.newTarget("/large")
	eventually(s.t, "a large file of "+host+" is a hit", func() bool {
		_, cacheStatus := s.visit(host, target)
		return strings.Contains(cacheStatus, "; hit")
	})
	return true
}

func (s *shareSites) usesShield(host string) bool {
	_, cacheStatus := s.visit(host, s.newTarget("/page"))
	return strings.Contains(cacheStatus, "peer")
}
