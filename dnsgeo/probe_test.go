package dnsgeo

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// probeConfig returns a configuration with one static node for each server, and HTTP health checks.
func probeConfig(t *testing.T, servers ...*httptest.Server) Config {
	t.Helper()
	cfg := Config{Zones: []Zone{{Name: "cdn.example", NameServers: []string{"ns.example.net"}, Dynamic: []Dynamic{{Name: "www", WhenDown: "nodata"}}}},
		Check: func(ctx context.Context, p Probe, address string) error { // replaces the check from package node
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+p.Path, nil)
			if err != nil {
				return err
			}
			transport := &http.Transport{DisableKeepAlives: true}
			resp, err := transport.RoundTrip(req)
			if err != nil {
				return err
			}
			resp.Body.Close()
			if resp.StatusCode > 299 {
				return errors.New(resp.Status)
			}
			return nil
		},
		Probe: Probe{Kind: "http", Interval: 20 * time.Millisecond, Timeout: 5 * time.Second, Path: "/healthz"}}
	for i, s := range servers {
		at := netip.MustParseAddrPort(s.Listener.Addr().String())
		cfg.Static = append(cfg.Static, StaticNode{
			Name: string(rune('a' + i)), Site: "fra", Place: "50,8", Addresses: []string{at.Addr().String()}, Port: int(at.Port()),
		})
	}
	return cfg
}

func startHealthServer(t *testing.T, address string, status *atomic.Int32) *httptest.Server {
	t.Helper()
	ln, err := net.Listen("tcp", address+":0")
	if err != nil {
		t.Skip("no such address of loopback here:", err)
	}
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/healthz" {
			w.WriteHeader(404)
			return
		}
		w.WriteHeader(int(status.Load()))
	}))
	s.Listener.Close()
	s.Listener = ln
	s.Start()
	t.Cleanup(s.Close)
	return s
}

// The first answer already reflects node health. Consecutive failures remove a node, and consecutive
// successes restore it.
func TestProbes(t *testing.T) {
	var a, b atomic.Int32
	a.Store(200)
	b.Store(503)
	cfg := probeConfig(t, startHealthServer(t, "127.0.0.1", &a), startHealthServer(t, "127.0.0.2", &b))
	_, at := startResponder(t, cfg, nil)
	client := dns.Client{Net: "tcp", Timeout: 20 * time.Second}
	addresses := func() string {
		m, _, err := client.Exchange(newQuery("www.cdn.example.", dns.TypeA), at)
		if err != nil {
			t.Fatal(err)
		}
		var all []string
		for _, rr := range m.Answer {
			all = append(all, rr.(*dns.A).A.String())
		}
		return strings.Join(all, " ")
	}
	if got := addresses(); got != "127.0.0.1" {
		t.Errorf("the first answer is %q, want the node that is well", got)
	}
	until := func(want ...string) {
		t.Helper()
		got := ""
		for end := time.Now().Add(20 * time.Second); time.Now().Before(end); {
			got = addresses()
			if slices.Contains(want, got) {
				return
			}
		}
		t.Fatalf("answers are %q, want %q", got, want)
	}
	b.Store(204)
	until("127.0.0.1 127.0.0.2", "127.0.0.2 127.0.0.1")
	a.Store(500)
	until("127.0.0.2")
	b.Store(500)
	until("")
}

// A reload keeps the health state if the nodes' addresses are unchanged.
func TestProbesSurviveAReload(t *testing.T) {
	var bad atomic.Int32
	bad.Store(500)
	cfg := probeConfig(t, startHealthServer(t, "127.0.0.1", &bad))
	r := newTestResponder(t, cfg, nil)
	r.prober.probeAll(t.Context())
	cfg.Static[0].Weight = new(7)
	if err := r.Apply(cfg); err != nil {
		t.Fatal(err)
	}
	if n := r.prober.currentNodes()[0]; n.Excluded == "" || n.Weight != 7 {
		t.Errorf("after a reload: %+v", n)
	}
	cfg.Static[0].Out = true
	if err := r.Apply(cfg); err != nil {
		t.Fatal(err)
	}
	if n := r.prober.currentNodes()[0]; n.Excluded != ExcludedByOperator {
		t.Errorf("taken out: %+v", n)
	}
}

func TestEditingNodesKeepsTheirHealth(t *testing.T) {
	var status atomic.Int32
	status.Store(200)
	cfg := probeConfig(t, startHealthServer(t, "127.0.0.1", &status))
	cfg.Probe.Fail = 3
	r := newTestResponder(t, cfg, nil)
	r.prober.probeAll(t.Context())
	status.Store(500)
	edit := func(change func()) {
		t.Helper()
		change()
		if err := r.Apply(cfg); err != nil {
			t.Fatal(err)
		}
	}
	expectExcluded := func(when string, want bool) {
		t.Helper()
		for _, n := range r.prober.currentNodes() {
			if got := n.Excluded != ""; got != want {
				t.Errorf("%s: %s is excluded: %t, want %t", when, n.Name, got, want)
			}
		}
	}
	addTwin := func() {
		twin := cfg.Static[0]
		twin.Name += "x"
		cfg.Static = append([]StaticNode{twin}, cfg.Static...)
	}
	for range cfg.Probe.Fail {
		expectExcluded("before the last failed check", false)
		inFlight := r.prober
		edit(addTwin)
		inFlight.probeAll(t.Context())
	}
	expectExcluded("after failed checks during reloads", true)
	edit(addTwin)
	expectExcluded("after adding a node", true)
	edit(func() { cfg.Probe.Interval += time.Second })
	expectExcluded("after changing the probe", true)
	edit(func() { cfg.Probe.Kind = "off" })
	expectExcluded("without checks", false)
}

func TestHealthCountsConsecutiveResults(t *testing.T) {
	p := &Probe{Fail: 3, Pass: 2}
	bad := net.ErrClosed
	var h nodeHealth
	for i, c := range []struct {
		err error
		up  bool
	}{{nil, true}, {bad, true}, {bad, true}, {nil, true}, {bad, true}, {bad, true}, {bad, false}, {nil, false}, {bad, false}, {nil, false}, {nil, true}} {
		if h.record(c.err, p); h.up != c.up {
			t.Fatalf("step %d: up is %v", i, h.up)
		}
	}
}

// Browsers that see an HTTPS record use only HTTPS (RFC 9460 9.5), so a node that serves plain HTTP
// must not have one.
func TestConfiguredNodesWithoutHTTPS(t *testing.T) {
	for desc, c := range map[string]struct {
		speaks []string
		probe  Probe
		port   int
		want   int
	}{
		"as is":                          {want: 1},
		"speaks nothing":                 {speaks: []string{}},
		"probed by http on its port":     {probe: Probe{Kind: "http"}, port: 80},
		"probed by http on another port": {probe: Probe{Kind: "http", Port: 8081}, want: 1},
		"speaks h2, whatever is probed":  {speaks: []string{"h2"}, probe: Probe{Kind: "http"}, want: 1},
	} {
		r := newTestResponder(t, Config{Zones: []Zone{{Name: "example.com", NameServers: []string{"ns.example.net"}, Dynamic: []Dynamic{{Name: "www"}}}}, Probe: c.probe,
			Static: []StaticNode{{Name: "a", Site: "a", Place: "50,8", Addresses: []string{"192.0.2.1"}, Speaks: c.speaks, Port: c.port}}}, nil)
		if m := exchange(t, r, newQuery("www.example.com.", dns.TypeHTTPS), "192.0.2.1", udp); len(m.Answer) != c.want {
			t.Errorf("%s: %v", desc, m.Answer)
		}
	}
}
