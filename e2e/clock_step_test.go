package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"edgecdn/internal/testlevel"
)

const clockStepConfig = `
data: "{data}"
server: {http: ["{http}"], https: ["{https}"], limits: {idle_timeout: 2s}}
admin: {listen: "{admin}"}
origins: {o: {url: %q, breaker: {open: 200ms, open_max: 200ms}}}
hosts: [{names: ["*"], origin: o}]
dns:
  listen: [%q]
  zones: [{name: cdn.example, name_servers: [ns1.example.net], dnssec: {keys: %q}, records: ["www A 192.0.2.1"]}]
  probe: {kind: "off"}
`

// The wall clock of a running node steps a day ahead, back, a day behind, and back again.
func TestClockSteps(t *testing.T) {
	testlevel.RequireRelease(t)
	var failing atomic.Bool
	var version atomic.Int64
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if failing.Load() {
			panic(http.ErrAbortHandler)
		}
		w.Header().Set("Cache-Control", "max-age=31536000")
		fmt.Fprint(w, version.Add(1))
	}))
	defer origin.Close()
	n, dnsAddress, keys := newNode(t), freeAddress(t), filepath.Join(t.TempDir(), "keys")
	edge(t, "dns", "key", "new", "cdn.example", "--file", keys)
	file := filepath.Join(t.TempDir(), "edge.yaml")
	writeFile(t, file, n.expandPlaceholders(fmt.Sprintf(clockStepConfig, origin.URL, dnsAddress, keys)))
	n.args = []string{"serve", "--config", file}
	n.startWithClock(t, buildWithClock(t), 0)
	h1 := newClient(t, n, "h1")
	idleTimeouts := func() float64 {
		return metricSum(t, n, "edge_protocol_events_total", `protocol="h3"`, `event="idle_timeout"`)
	}

	wantSignedAnswer(t, dnsAddress, 0)
	for i, off := range []time.Duration{24 * time.Hour, 0, -24 * time.Hour, 0} {
		page := fmt.Sprint("/page", i)
		purgedVersion, _ := n.fetch(t, page)
		edge(t, "purge", "--soft", "--data", n.dataDir, "http://"+n.http+page)
		failing.Store(true)
		eventually(t, "the breaker opens", func() bool {
			h1.get(t, "/failing")
			return metricSum(t, n, "edge_origin_breaker_opened_total") > float64(i)
		})
		timeoutsBefore, requestedAt := idleTimeouts(), time.Now()
		newClient(t, n, "h3").get(t, "/failing")

		n.setClock(t, off)

		wantSignedAnswer(t, dnsAddress, off)
		failing.Store(false)
		eventually(t, "the breaker closes", func() bool { return h1.get(t, fmt.Sprint("/other", i)).StatusCode == 200 })
		for j := range 5 { // enough successful trials
			h1.get(t, fmt.Sprint("/trial", i, j))
		}
		if got, _ := n.fetch(t, page); got == purgedVersion {
			t.Errorf("with the clock off by %v, %s is version %d, want a later one after its soft purge", off, page, got)
		}
		eventually(t, "the idle HTTP/3 connection is closed", func() bool { return idleTimeouts() > timeoutsBefore })
		if idle := time.Since(requestedAt); idle < 2*time.Second {
			t.Errorf("with the clock off by %v, a connection was closed after %v, want at least its idle_timeout", off, idle)
		}
	}
}

// wantSignedAnswer asks twice over UDP, so that the second answer is a prepared one. Both must have a signature
// that is valid by the node's clock.
func wantSignedAnswer(t *testing.T, address string, off time.Duration) {
	t.Helper()
	for range 2 {
		query := new(dns.Msg).SetQuestion("www.cdn.example.", dns.TypeA).SetEdns0(1232, true)
		answer, _, err := (&dns.Client{Timeout: waitTimeout}).Exchange(query, address)
		if err != nil || len(answer.Answer) != 2 {
			t.Fatalf("with the clock off by %v: %v, %v; want an address and its signature", off, answer, err)
		}
		if signature := answer.Answer[1].(*dns.RRSIG); !signature.ValidityPeriod(time.Now().Add(off)) {
			t.Errorf("with the clock off by %v: %v, want a signature that is valid now", off, signature)
		}
	}
}

// A node that boots with a clock a month behind joins its cluster once the clock is set. Later steps of a day
// neither part it from the cluster nor lose a purge.
func TestClockStepsInACluster(t *testing.T) {
	testlevel.RequireRelease(t)
	program := buildWithClock(t)
	nodes := startCluster(t, countingOrigin(t).url, 2)
	stepped := nodes[1]
	stepped.kill()
	stepped.startWithClock(t, program, -30*24*time.Hour)
	eventually(t, "a connection fails for its certificate", func() bool {
		return metricSum(t, stepped.node, "edge_cluster_streams_refused_total")+metricSum(t, nodes[0].node, "edge_cluster_streams_refused_total") > 0
	})
	for _, off := range []time.Duration{0, 24 * time.Hour, 0, -24 * time.Hour, 0} {
		stepped.setClock(t, off)
		for _, via := range nodes {
			eventually(t, fmt.Sprintf("with the clock off by %v, a purge through %s reaches both nodes", off, via.name), func() bool {
				r, complete := via.purgeAndWait(t, `{"all": true}`, "1s")
				return complete && r.stateOf(nodes[0].name) != "" && r.stateOf(stepped.name) != "" && stepped.phase(t) == "serving"
			})
		}
	}
}
