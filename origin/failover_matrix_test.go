package origin_test

// The failover matrix takes each set-up of an origin through each event, in simulated time. Each cell has limits for
// failed requests, slow requests and the origin's load in testdata/failover-limits.txt. -short plays two of the
// events. After a change to the rules in docs/internals/failover.md, run the test with -update, which takes minutes,
// and justify each limit that rises by more than the jitter.

import (
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/listen"
	"edgecdn/internal/testlevel"
	"edgecdn/origin"
	"edgecdn/origin/pool"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

var update = flag.Bool("update", false, "measure the failover matrix, and rewrite "+limitsFile)

const (
	limitsFile   = "testdata/failover-limits.txt"
	limitsHeader = "# Limits of TestFailoverMatrix: failed requests, slow requests, requests at the origin.\n"

	requestsPerSecond = 20
	requestsPerPlay   = 60 * requestsPerSecond
	visitorCount      = 10
	slowAfter         = 2 * time.Second
	longPatience      = 25 * time.Second
	shortPatience     = 3 * time.Second

	// The pool's jitter has no seed. So a limit is a little above the worst of measuredPlays, and a cell fails
	// only if it exceeds its limits in each of playsMax.
	measuredPlays = 20
	playsMax      = 10

	// The race detector gets one cell in raceStep. Those include each set-up and each event.
	raceStep = 5
)

// setup is an origin with the endpoints a and b, and its traffic. A fifth of the requests are POST.
type setup struct {
	name      string
	lone      bool // there is no b
	standby   bool // b has a lower priority
	health    bool
	fallback  bool // another origin answers each failed GET
	onlyPosts bool
	oneURL    bool // all requests are POSTs for it
	impatient bool // header_timeout has its default instead of 10 s, and clients have shortPatience
}

var setups = []setup{
	{name: "one", lone: true},
	{name: "one+health", lone: true, health: true},
	{name: "one+fallback", lone: true, fallback: true},
	{name: "two"},
	{name: "two+health", health: true},
	{name: "two+fallback", fallback: true},
	{name: "two-post", onlyPosts: true},
	{name: "standby", standby: true},
	{name: "standby+health", standby: true, health: true},
	{name: "standby+fallback", standby: true, fallback: true},
	{name: "standby+fallback+health", standby: true, fallback: true, health: true},
	{name: "two+impatient", impatient: true},
	{name: "standby+impatient", standby: true, impatient: true},
	{name: "two-one-url", oneURL: true},
	{name: "standby-one-url", standby: true, oneURL: true},
	{name: "standby-one-url+impatient", standby: true, oneURL: true, impatient: true},
}

// event is a minute in the life of the servers.
type event struct {
	name     string
	steps    string // each is second:servers:state
	needsTwo bool
	short    bool // also played with -short
}

var events = []event{
	{name: "deploy", steps: "5:a:stop 25:a:up 28:b:stop 48:b:up", short: true},
	{name: "deploy-502", steps: "5:a:502 25:a:up 28:b:502 48:b:up"},
	{name: "crash", steps: "5:a:crash 40:a:up"},
	{name: "hang", steps: "5:a:hang 40:a:up"},
	{name: "dark", steps: "5:a:dark 40:a:up", short: true},
	{name: "warm-up", steps: "5:a:crash 10:a:503 15:a:slow 30:a:up"},
	{name: "flap", steps: "5:a:crash 8:a:up 12:a:crash 15:a:up 19:a:crash 22:a:up " +
		"26:a:crash 29:a:up 33:a:crash 36:a:up 40:a:crash 43:a:up"},
	{name: "reboot", steps: "5:a:dark 25:a:up 28:b:dark 48:b:up", needsTwo: true},
	{name: "500", steps: "5:a:500 40:a:up", needsTwo: true},
	{name: "503", steps: "5:a:503 40:a:up", needsTwo: true},
	{name: "both-503-b-returns", steps: "5:ab:503 15:b:up", needsTwo: true},
	{name: "both-down-a-returns", steps: "5:ab:crash 25:a:up", needsTwo: true},
	{name: "both-down-b-returns", steps: "5:ab:crash 25:b:up", needsTwo: true},
	{name: "both-dark", steps: "5:ab:dark 40:ab:up", needsTwo: true},
	{name: "both-503", steps: "5:ab:503 35:ab:up", needsTwo: true},
	{name: "second", steps: "3:ab:crash 8:a:up 22:b:up 42:a:crash", needsTwo: true},
	{name: "second-b-stuck", steps: "3:ab:crash 8:a:up 22:b:up 38:b:stuck 42:a:crash", needsTwo: true},
	{name: "blip-b-stuck", steps: "3:ab:crash 8:a:up 22:b:up 38:b:stuck 42:a:503 44:a:up", needsTwo: true},
}

// cost is the result of one play, or its limit.
type cost struct {
	failed int // of the requests that some server could have answered
	slow   int // failed or not
	load   int // requests that reached a server
}

func (c cost) exceeds(limit cost) bool {
	return c.failed > limit.failed || c.slow > limit.slow || c.load > limit.load
}

func TestFailoverMatrix(t *testing.T) {
	if *update {
		writeLimits(t)
	}
	limits := readLimits(t)
	for i, c := range allCells() {
		if (testing.Short() && !c.event.short) || (testlevel.Race && i%raceStep != 0) {
			continue
		}
		limit, ok := limits[c.name()]
		if !ok {
			t.Fatalf("%s has no line for %s: run with -update", limitsFile, c.name())
		}
		got := c.play(t)
		for i := 1; i < playsMax && got.exceeds(limit); i++ {
			t.Logf("%s: %+v exceeds %+v; playing again", c.name(), got, limit)
			got = c.play(t)
		}
		if got.exceeds(limit) {
			t.Errorf("%s: got %+v in the last of %d plays, want at most %+v", c.name(), got, playsMax, limit)
		}
	}
}

func readLimits(t *testing.T) map[string]cost {
	text, err := os.ReadFile(limitsFile)
	if err != nil {
		t.Fatal(err)
	}
	limits := map[string]cost{}
	for line := range strings.Lines(strings.TrimPrefix(string(text), limitsHeader)) {
		var name string
		var limit cost
		if _, err := fmt.Sscan(line, &name, &limit.failed, &limit.slow, &limit.load); err != nil {
			t.Fatalf("%s: %q: %v", limitsFile, line, err)
		}
		limits[name] = limit
	}
	return limits
}

func writeLimits(t *testing.T) {
	text := []byte(limitsHeader)
	for _, c := range allCells() {
		var worst cost
		for range measuredPlays {
			got := c.play(t)
			worst = cost{max(worst.failed, got.failed), max(worst.slow, got.slow), max(worst.load, got.load)}
		}
		limit := cost{failed: worst.failed*21/20 + 2, slow: worst.slow*21/20 + 2, load: worst.load + 10}
		text = fmt.Appendf(text, "%-44s %4d %4d %5d\n", c.name(), limit.failed, limit.slow, limit.load)
	}
	if err := os.WriteFile(limitsFile, text, 0o644); err != nil {
		t.Fatal(err)
	}
}

type cell struct {
	setup setup
	event event
}

func allCells() (cells []cell) {
	for _, s := range setups {
		for _, e := range events {
			if !s.lone || !e.needsTwo {
				cells = append(cells, cell{s, e})
			}
		}
	}
	return cells
}

func (c cell) name() string { return c.setup.name + "/" + c.event.name }

// play sends a minute of steady traffic, in simulated time.
func (c cell) play(t *testing.T) (result cost) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{servers: map[string]*server{}, random: rand.New(rand.NewPCG(1, 2))}
		transport, err := origin.New(map[string]origin.Config{"o": c.setup.build(n)}, nil)
		if err != nil {
			t.Fatal(err)
		}
		running, stop := context.WithCancel(t.Context())
		go transport.Run(running)
		result.failed, result.slow = c.sendTraffic(t.Context(), n, transport)
		stop()
		transport.Close()
		n.set("ab", crashed)
		time.Sleep(time.Minute) // until the servers have finished
		n.mu.Lock()
		defer n.mu.Unlock()
		result.load = n.requests
	})
	return result
}

// build adds the servers to n, and returns the configuration of their origin.
func (s setup) build(n *network) origin.Config {
	const a, b = "192.0.2.1:80", "192.0.2.2:80"
	cfg := origin.Config{URL: "http://" + a, Sockets: &listen.Sockets{Simulated: n}}
	if !s.impatient {
		cfg.HeaderTimeout = 10 * time.Second
	}
	n.add("a", a)
	cfg.Pool.Endpoints = []pool.Endpoint{{Address: a}}
	if !s.lone {
		n.add("b", b)
		cfg.Pool.Endpoints = append(cfg.Pool.Endpoints, pool.Endpoint{Address: b})
	}
	if s.standby {
		cfg.Pool.Endpoints[1].Priority = 1
	}
	if s.health {
		cfg.Pool.Health = pool.Health{Type: pool.HealthHTTP, Path: healthPath}
	}
	return cfg
}

// request returns the i-th request of the traffic.
func (s setup) request(i int) (method, target string) {
	switch {
	case s.oneURL:
		return http.MethodPost, "/graphql"
	case s.onlyPosts || i%5 == 4:
		return http.MethodPost, fmt.Sprint("/form/", i%3)
	}
	return http.MethodGet, fmt.Sprint("/page/", i%43)
}

func (s setup) patience() time.Duration {
	if s.impatient {
		return shortPatience
	}
	return longPatience
}

func (e event) applySteps(n *network, second int) {
	for step := range strings.FieldsSeq(e.steps) {
		parts := strings.Split(step, ":")
		if parts[0] == strconv.Itoa(second) {
			n.set(parts[1], serverState(parts[2]))
		}
	}
}

func (c cell) sendTraffic(ctx context.Context, n *network, transport *origin.Transport) (failed, slow int) {
	var failures, delays atomic.Int32
	var requests sync.WaitGroup
	for i := range requestsPerPlay {
		if i%requestsPerSecond == 0 {
			c.event.applySteps(n, i/requestsPerSecond)
		}
		method, target := c.setup.request(i)
		hasFallback := c.setup.fallback && method == http.MethodGet
		possible := hasFallback || n.canAnswer()
		requests.Go(func() {
			began := time.Now()
			ctx, cancel := context.WithTimeout(ctx, c.setup.patience())
			defer cancel()
			status := visit(ctx, transport, i, method, target, hasFallback)
			if status != http.StatusOK && possible {
				failures.Add(1)
			}
			if time.Since(began) >= slowAfter {
				delays.Add(1)
			}
		})
		time.Sleep(time.Second / requestsPerSecond)
	}
	requests.Wait()
	return int(failures.Load()), int(delays.Load())
}

// visit returns the status that the i-th request gets. The visitors take turns.
func visit(ctx context.Context, transport *origin.Transport, i int, method, target string, hasFallback bool) int {
	r, _ := http.NewRequestWithContext(ctx, method, "http://site.example/", nil) // the arguments are valid
	visitor := netip.AddrFrom4([4]byte{198, 51, 100, byte(i % visitorCount)})
	from := &message.Request{Route: new(route.Route), Client: netip.AddrPortFrom(visitor, 1024)}
	status := http.StatusBadGateway
	resp, _, err := transport.Forward(message.OriginRequest{Request: r, From: from, Origin: "o", Target: target})
	if err == nil {
		status = resp.StatusCode
		io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
	}
	if status > http.StatusInternalServerError && hasFallback && ctx.Err() == nil {
		time.Sleep(serviceTime)
		return http.StatusOK
	}
	return status
}
