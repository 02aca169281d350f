package e2e

import (
	"context"
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"edgecdn/internal/testlevel"
)

// Floods are attacks that cost the node more than the client. During each, a node must keep serving its
// other clients and stay within its memory limit.

// attack is one kind of flood.
type attack struct {
	name string
	// run performs the attack on one connection or one batch of connections. It returns when that is
	// finished or ctx is done.
	run func(ctx context.Context, v *attackTarget)
	// event and protocol select the series of edge_protocol_events_total that must count the attack. If
	// event is empty, no metric is checked.
	event, protocol string
}

// attackTarget is the node under attack.
type attackTarget struct {
	*node
	tls                    *tls.Config
	smallTarget, bigTarget string // targets that are cached in memory
	maxConns               int    // connections that an attack may hold at once
}

// Attackers and good clients share one address, so attackConfig raises the limits per address and
// prefix. That exposes the other defences to the test.
const attackConfig = `server:
  http: ["{http}"]
  https: ["{https}"]
  limits:
    header_timeout: 2s
    stall_timeout: 2s
    min_rate: 1KiB
    connections_per_address: 50000
    connections_per_prefix: 50000
    handshake_rate: 50000
    handshake_rate_per_prefix: 50000
  access_log: {format: "off"}
admin: {listen: "{admin}"}
data: "{data}"
store: {memory: {bytes: 64MiB}}
origins: {site: {url: "${E2E_ORIGIN}"}}
hosts: [{names: ["*"], origin: site}]
`

// attackBytesMax limits a node's resident memory under attack: the memory tier, plus the process itself
// and its connection buffers.
const attackBytesMax = (64 + 256) << 20

func attacks() []attack { return slices.Concat(attacksHTTP1(), attacksHTTP2(), attacksHTTP3()) }

// Runs all attacks together for a few seconds.
func TestAllFloodsAtOnce(t *testing.T) {
	full(t)
	v := newAttackTarget(t, 20)
	v.runAttacks(t, 5*time.Second, attacks()...)
}

// Runs the attacks one after the other, each for an equal share of the soak time.
func TestSoakFloods(t *testing.T) {
	d := testlevel.SoakTime(t)
	v := newAttackTarget(t, 300)
	goroutines := metricSum(t, v.node, "go_goroutines")
	for _, a := range attacks() {
		t.Run(a.name, func(t *testing.T) { v.runAttacks(t, d/time.Duration(len(attacks())), a) })
	}
	awaitBaseline(t, v.node, goroutines)
}

func newAttackTarget(t *testing.T, maxConns int) *attackTarget {
	t.Helper()
	t.Setenv("E2E_ORIGIN", startOrigin(t).url)
	n, _ := startConfigured(t, attackConfig)
	v := &attackTarget{node: n, tls: clientTLSConfig(t, n), smallTarget: "/video/1kB.bin", bigTarget: "/video/1MB.bin", maxConns: maxConns}
	v.tls.ClientSessionCache = tls.NewLRUClientSessionCache(10) // resumption makes handshakes cheaper for the client
	for _, protocol := range everyProtocol {
		c := newClient(t, n, protocol)
		for range 2 {
			c.get(t, v.smallTarget)
			c.get(t, v.bigTarget)
		}
		c.CloseIdleConnections()
	}
	return v
}

// runAttacks attacks the node for d, and checks its memory, its metrics and its service to good
// clients. On a busy machine it continues until all attacks are counted and enough requests are served.
func (v *attackTarget) runAttacks(t *testing.T, d time.Duration, attacks ...attack) {
	t.Helper()
	first := v.metrics(t) // one page for all attacks: the admin token is rate-limited
	counted := func(page string, a attack) bool {
		return a.event == "" || a.eventCount(t, page) > a.eventCount(t, first)
	}
	ctx, cancel := context.WithTimeout(t.Context(), d+waitTimeout)
	defer cancel()
	var attackers, good sync.WaitGroup
	defer func() { // also after t.Fatal: goroutines must not use t once the test has ended
		cancel()
		good.Wait()
		attackers.Wait()
	}()
	for _, a := range attacks {
		for range 2 {
			attackers.Go(func() {
				for ctx.Err() == nil {
					a.run(ctx, v)
				}
			})
		}
	}
	var served atomic.Int64
	for _, protocol := range everyProtocol {
		c := newClient(t, v.node, protocol)
		good.Go(func() {
			defer closeClient(c)
			v.runGoodClient(ctx, t, c, &served)
		})
	}
	peak := int64(0)
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for started := time.Now(); ctx.Err() == nil && v.running(); <-tick.C {
		peak = max(peak, residentBytes(t, v.node))
		if time.Since(started) < d || served.Load() < 20 {
			continue
		}
		if page := v.metrics(t); !slices.ContainsFunc(attacks, func(a attack) bool { return !counted(page, a) }) {
			break
		}
	}
	cancel()
	good.Wait()
	attackers.Wait()
	t.Logf("%d answers to good clients; %d MB resident at most", served.Load(), peak>>20)
	if peak > attackBytesMax {
		t.Errorf("%d MB resident", peak>>20)
	}
	if served.Load() < 20 {
		t.Errorf("only %d answers to good clients", served.Load())
	}
	last := v.metrics(t)
	for _, a := range attacks {
		if !counted(last, a) {
			t.Errorf("%s: no %s of %s was counted", a.name, a.event, a.protocol)
		}
	}
	awaitIdle(t, v.node)
}

// eventCount returns the attack's event count in a page of metrics.
func (a *attack) eventCount(t *testing.T, page string) float64 {
	t.Helper()
	if a.event == "edge_messages_stalled_total" {
		return metricSumIn(t, page, a.event)
	}
	return metricSumIn(t, page, "edge_protocol_events_total", `event="`+a.event+`"`, `protocol="`+a.protocol+`"`)
}

// runGoodClient requests cached and uncacheable targets, which must succeed. If the machine stalls for
// the two-second timeouts of attackConfig, the node disconnects even a good client. One error is
// therefore tolerated, if the last response was over a second ago.
func (v *attackTarget) runGoodClient(ctx context.Context, t *testing.T, c *client, served *atomic.Int64) {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	last, failedOnce := time.Now(), false // last is the time of the last response
	for i := 0; ; i++ {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		target, size := v.smallTarget, 1000
		switch i % 8 {
		case 3:
			target, size = v.bigTarget, 1_000_000
		case 5:
			target, size = scriptedResponseTarget("size", "5000", "for", fmt.Sprint(c.name, i), "header", "Cache-Control:no-store"), 5000
		}
		a, err := c.tryDo(c.request(t, "GET", target, nil))
		if err != nil && !failedOnce && time.Since(last) > time.Second {
			failedOnce, last = true, time.Now()
			continue
		}
		if err != nil || a.StatusCode != 200 || len(a.body) != size {
			status := ""
			if a.Response != nil {
				status = a.Status
			}
			t.Errorf("%s: a good client's request for %s, %v after its last answer: %s, %d bytes, %v", c.name, target, time.Since(last).Round(time.Millisecond), status, len(a.body), err)
			return
		}
		served.Add(1)
		last = time.Now()
	}
}

func closeClient(c *client) {
	if closer, ok := c.Transport.(interface{ Close() error }); ok {
		closer.Close()
	}
	c.CloseIdleConnections()
}

// awaitIdle waits until the node has no handlers and no TCP connections. It fails the test if the node
// has exited or panicked, or has a negative metric.
func awaitIdle(t *testing.T, n *node) {
	t.Helper()
	if !n.running() {
		t.Fatalf("edge ended: %v", n.err)
	}
	eventually(t, "no handler is left", func() bool { return metricSum(t, n, "edge_handlers") == 0 })
	for _, protocol := range []string{"h1", "h2"} {
		eventually(t, "no connection is left", func() bool { return metricSum(t, n, "edge_connections", `protocol="`+protocol+`"`) == 0 })
	}
	if got := metricSum(t, n, "edge_panics_total"); got != 0 || strings.Contains(n.output.String(), "panic") {
		t.Errorf("%v panics:\n%s", got, tail(n.output.String(), 40))
	}
	for line := range strings.SplitSeq(n.metrics(t), "\n") {
		name, value, _ := strings.Cut(line, " ")
		if strings.HasPrefix(name, "edge_") && strings.HasPrefix(value, "-") {
			t.Errorf("a metric below zero: %s", line)
		}
	}
}

// awaitBaseline is like awaitIdle, but also waits until the QUIC connections are gone and the number of
// goroutines is back near the given baseline.
func awaitBaseline(t *testing.T, n *node, goroutines float64) {
	t.Helper()
	awaitIdle(t, n)
	// If a QUIC client's CONNECTION_CLOSE was lost, its connection times out after 30 s.
	eventuallyWithin(t, 3*waitTimeout, "no connection is left", func() bool { return metricSum(t, n, "edge_connections") == 0 })
	eventually(t, fmt.Sprintf("goroutines are back at %v", goroutines), func() bool { return metricSum(t, n, "go_goroutines") <= goroutines+10 })
}

// holdConnections opens v.maxConns connections, and writes to each every 100 ms until all have failed
// or ctx is done.
func (v *attackTarget) holdConnections(ctx context.Context, open func() (write func() error, closeConn func())) {
	type held struct {
		write     func() error
		closeConn func()
	}
	var all []held
	defer func() {
		for _, h := range all {
			h.closeConn()
		}
	}()
	for range v.maxConns {
		if write, closeConn := open(); write != nil {
			all = append(all, held{write, closeConn})
		}
	}
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for len(all) > 0 {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		all = slices.DeleteFunc(all, func(h held) bool {
			if h.write() == nil {
				return false
			}
			h.closeConn()
			return true
		})
	}
}
