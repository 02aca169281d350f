package node

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"edgecdn/admin"
	"edgecdn/admin/history"
	"edgecdn/admin/notify"
	"edgecdn/cache"
	"edgecdn/cache/peer"
	"edgecdn/cache/purged"
	"edgecdn/cache/store"
	"edgecdn/cluster"
	"edgecdn/config"
	"edgecdn/dnsgeo"
	"edgecdn/internal/unit"
	"edgecdn/node/metrics"
	"edgecdn/origin"
	"edgecdn/origin/pool"
	"edgecdn/origin/proxy"
	"edgecdn/purge"
	"edgecdn/request/access"
	"edgecdn/request/measure"
	"edgecdn/request/prefetch"
	"edgecdn/request/route"
	"edgecdn/server"
	"edgecdn/server/certs"
	"edgecdn/server/congestion"
	"edgecdn/server/gate"
	"edgecdn/server/h1"
	"edgecdn/server/h2"
	"edgecdn/server/h3"
	"edgecdn/server/logsend"
	"edgecdn/server/stream"
)

// startNode starts a node without a configuration file, in front of origin. It has DNS, a stream and a
// one-node cluster.
func startNode(t *testing.T, origin http.HandlerFunc) (n *node, data string) {
	t.Helper()
	backend := httptest.NewServer(origin)
	t.Cleanup(backend.Close)
	data = t.TempDir()
	cfg, err := config.FromFlags(backend.URL, "", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", data)
	if err != nil {
		t.Fatal(err)
	}
	collector := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(collector.Close)
	logs := cfg.Origins["default"]
	logs.URL = collector.URL
	cfg.Origins["logs"] = logs
	cfg.Server.AccessLog.Send = []logsend.Destination{{Origin: "logs"}} // it has metrics of its own
	cfg.Server.Limits.Bandwidth = unit.Gbit                             // it has a metric of its own
	for name, o := range cfg.Origins {
		o.Pool.Tickets = true // it has metrics of its own
		cfg.Origins[name] = o
	}
	dns := dnsgeo.Config{
		Listen: []string{"127.0.0.1:0"},
		Zones: []dnsgeo.Zone{{
			Name: "cdn.example", NameServers: []string{"ns1.example.net"}, Dynamic: []dnsgeo.Dynamic{{Name: "www"}},
		}},
		Probe: dnsgeo.Probe{Kind: "off"},
	}.WithDefaults()
	cfg.DNS = &dns
	cfg.Streams = map[string]stream.Config{"web": {Listen: []string{"127.0.0.1:0"}, Endpoints: []pool.Endpoint{{Address: backend.Listener.Addr().String()}}}}
	cfg.Cluster = cluster.Config{
		Listen: "127.0.0.1:0", Secrets: []string{"a secret for this test"}, Name: "edge", Dir: filepath.Join(data, "cluster"),
		Site: "fra", Place: &cluster.Place{Lat: 50.1, Lon: 8.7}, Speaks: []cluster.Address{{IP: netip.MustParseAddr("192.0.2.1"), HTTP: 80, HTTPS: 443}},
	}.WithDefaults()
	return startServing(t, cfg, ""), data
}

// startServing starts a node in this process and waits until it is serving.
func startServing(t testing.TB, cfg *config.Config, file string) *node {
	t.Helper()
	n := &node{logLevel: new(slog.LevelVar), log: slog.New(slog.DiscardHandler), logWriter: newLogWriter(io.Discard)}
	ctx, cancel := context.WithCancel(t.Context())
	n.state.inServiceCtx, n.state.leaveService = context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() { done <- n.serve(ctx, cfg, file, nil) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.After(time.Minute); n.state.currentPhase() != phaseServing; {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatal("the node does not serve within a minute")
		case err := <-done:
			done <- nil
			t.Fatalf("the node ended: %v", err)
		}
	}
	return n
}

func TestMetricsAreDocumented(t *testing.T) {
	n, data := startNode(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/abort" {
			panic(http.ErrAbortHandler)
		}
		w.Header().Set("Cache-Control", "private")
	})
	addresses, _ := n.server.Addresses()
	for _, path := range []string{"/", "/abort"} {
		resp, err := http.Get("http://" + addresses[0] + path)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
	}
	question := new(dns.Msg)
	question.SetQuestion("www.cdn.example.", dns.TypeA)
	queries := 0
	for deadline := time.Now().Add(20 * time.Second); ; { // DNS lists the node only once it has announced its phase
		m, _, err := (&dns.Client{Timeout: 20 * time.Second}).Exchange(question, n.dns.Addresses()[0])
		if queries++; err == nil && len(m.Answer) == 1 {
			break
		}
		if err != nil || time.Now().After(deadline) {
			t.Fatal(m, err)
		}
	}
	token, err := admin.ReadToken(filepath.Join(data, admin.TokenFile))
	if err != nil {
		t.Fatal(err)
	}
	scrape := func() []byte {
		req, err := http.NewRequest(http.MethodGet, "http://"+n.admin.Addr()+"/metrics", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Authorization", "Bearer "+token)
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != 200 {
			t.Fatalf("%s, %v\n%s", resp.Status, err, text)
		}
		return text
	}
	wanted := []string{
		`edge_requests_total{host="*",outcome="uri-miss",protocol="h1"} 2`,
		`edge_responses_total{protocol="h1",status="2xx"} 1`,
		`edge_origin_requests_total{origin="default"} 2`,
		`edge_store_disk_state{directory="` + filepath.Join(data, "cache") + `",state="serving"} 1`,
		`edge_uncacheable_responses_total{host="*",reason="private"} 1`,
		`edge_node_info{node="edge"} 1`,
		"edge_ready 1",
		fmt.Sprintf(`edge_dns_answers_total{rcode="NOERROR",type="A",zone="cdn.example."} %d`, queries),
		`edge_dns_site_answers_total{site="fra"} 1`,
		`edge_dns_country_answers_total{country=""} 1`,
	}
	missing := func(text []byte) []string {
		return slices.DeleteFunc(slices.Clone(wanted), func(w string) bool { return bytes.Contains(text, []byte("\n"+w+"\n")) })
	}
	text := scrape()
	// A request is counted when it ends, which can be after the client has the response.
	for deadline := time.Now().Add(10 * time.Second); len(missing(text)) > 0 && time.Now().Before(deadline); {
		text = scrape()
	}
	http.DefaultClient.CloseIdleConnections()
	for _, w := range missing(text) {
		t.Errorf("not in /metrics: %s", w)
	}
	problems, err := promlint.New(bytes.NewReader(text)).Lint()
	if err != nil {
		t.Errorf("not in the format of Prometheus: %v", err)
	}
	for _, p := range problems {
		if strings.HasPrefix(p.Metric, "edge_") {
			t.Errorf("%s: %s", p.Metric, p.Text)
		}
	}
	document := checkMetricsReference(t, string(text))
	for _, name := range regexp.MustCompile(`edge_\w+`).FindAllString(document, -1) {
		if family := regexp.MustCompile(`_(bucket|sum|count)$`).ReplaceAllString(name, ""); !bytes.Contains(text, []byte("# TYPE "+family+" ")) {
			t.Errorf("docs/reference/metrics.md names %s, which is not there", name)
		}
	}
}

// Every counter of every package is exported. The test sets each counter to a unique value and expects
// that value among the samples.
func TestEveryCounterIsExported(t *testing.T) {
	next := uint64(1000)
	var want map[float64]string
	var fill func(v reflect.Value, name string)
	fill = func(v reflect.Value, name string) {
		switch v.Kind() {
		case reflect.Struct:
			switch count := v.Addr().Interface().(type) {
			case *atomic.Uint64:
				next++
				count.Store(next)
				want[float64(next)] = name
			case *atomic.Int64:
				next++
				count.Store(int64(next))
				want[float64(next)] = name
			default:
				for i := range v.NumField() {
					f := v.Type().Field(i)
					// Histogram buckets are exported as cumulative values; TestMetricsAreDocumented
					// covers them.
					if f.IsExported() && !strings.HasSuffix(f.Type.String(), "Histogram") {
						fill(v.Field(i), name+"."+f.Name)
					}
				}
			}
		case reflect.Array, reflect.Slice:
			for i := range v.Len() {
				if elem := v.Index(i); !strings.HasSuffix(elem.Type().String(), "Histogram") {
					fill(elem, fmt.Sprintf("%s[%d]", name, i))
				}
			}
		case reflect.Int, reflect.Int64:
			next++
			v.SetInt(int64(next))
			want[float64(next)] = name
		}
	}
	for _, counted := range []struct {
		stats any
		emit  func(metrics.Emitter, any)
	}{
		{new(gate.Stats), func(e metrics.Emitter, s any) { emitServerWithoutSums(e, s.(*gate.Stats)) }},
		{new(history.Stats), func(e metrics.Emitter, s any) { e.Tagged(s) }},
		{new(measure.Stats), func(e metrics.Emitter, s any) { e.Tagged(s) }},
		{new(prefetch.Stats), func(e metrics.Emitter, s any) { e.Tagged(s) }},
		{new(notify.Stats), func(e metrics.Emitter, s any) { e.Tagged(s) }},
		{new(logsend.Stats), func(e metrics.Emitter, s any) { e.LogDestinations([]logsend.State{{Stats: s.(*logsend.Stats)}}) }},
		{new(access.Stats), func(e metrics.Emitter, s any) { e.Access(s.(*access.Stats)) }},
		{new(route.Stats), func(e metrics.Emitter, s any) { e.Routes(s.(*route.Stats)) }},
		{new(h1.Stats), func(e metrics.Emitter, s any) { e.H1(s.(*h1.Stats)) }},
		{new(h2.Stats), func(e metrics.Emitter, s any) { e.H2(s.(*h2.Stats)) }},
		{new(h3.Stats), func(e metrics.Emitter, s any) { e.H3(s.(*h3.Stats)) }},
		{new(congestion.Stats), func(e metrics.Emitter, s any) { e.Congestion(s.(*congestion.Stats)) }},
		{new(server.TLSStats), func(e metrics.Emitter, s any) { e.Tagged(s) }},
		{new(certs.Stats), func(e metrics.Emitter, s any) { e.Tagged(s) }},
		{new(cache.Stats), func(e metrics.Emitter, s any) { e.Cache(s.(*cache.Stats), new(proxy.Stats), new(purged.Stats)) }},
		{new(cache.ImageStats), func(e metrics.Emitter, s any) { e.Images(s.(*cache.ImageStats), 0) }},
		{new(proxy.Stats), func(e metrics.Emitter, s any) { e.Cache(new(cache.Stats), s.(*proxy.Stats), new(purged.Stats)) }},
		{new(purged.Stats), func(e metrics.Emitter, s any) { e.Cache(new(cache.Stats), new(proxy.Stats), s.(*purged.Stats)) }},
		{new(origin.Stats), func(e metrics.Emitter, s any) { e.Origin("o", s.(*origin.Stats)) }},
		{new(pool.Stats), func(e metrics.Emitter, s any) { e.Pool("o", pool.State{Tickets: true}, s.(*pool.Stats)) }},
		{new(stream.Stats), func(e metrics.Emitter, s any) {
			e.Stream(&stream.State{Stats: s.(*stream.Stats), PoolStats: new(pool.Stats)})
		}},
		{new(purge.Stats), func(e metrics.Emitter, s any) { e.Purges(s.(*purge.Stats), newPurgeReplicator(t)) }},
		{new(dnsgeo.Stats), func(e metrics.Emitter, s any) { e.DNS(s.(*dnsgeo.Stats), 0) }},
		{new(cluster.Stats), func(e metrics.Emitter, s any) { e.Cluster(nil, s.(*cluster.Stats)) }},
		{new(peer.Stats), func(e metrics.Emitter, s any) { e.Peers(s.(*peer.Stats)) }},
		{new(admin.Stats), func(e metrics.Emitter, s any) { e.Admin(s.(*admin.Stats)) }},
		{&store.Stats{Disk: store.DiskStats{Directories: make([]store.DirectoryStats, 1)}}, func(e metrics.Emitter, s any) {
			e.Store(*s.(*store.Stats))
			e.Disk(s.(*store.Stats).Disk)
		}},
	} {
		want = map[float64]string{}
		fill(reflect.ValueOf(counted.stats).Elem(), fmt.Sprintf("%T", counted.stats))
		if len(want) == 0 {
			t.Errorf("%T has no counts", counted.stats)
		}
		counted.emit(func(s admin.Sample) { delete(want, s.Value) }, counted.stats)
		for _, name := range slices.Sorted(maps.Values(want)) {
			t.Errorf("%s is in no metric", name)
		}
	}
}

// emitServerWithoutSums takes the refusals for a share out of the one sample that adds them to another counter.
func emitServerWithoutSums(emit metrics.Emitter, stats *gate.Stats) {
	metrics.Emitter(func(s admin.Sample) {
		if s.Name == "edge_requests_refused_total" && s.Labels[0].Value == "memory" {
			s.Value -= float64(stats.MemoryShares.Refused.Load())
		}
		emit(s)
	}).Server(stats)
}

// newPurgeReplicator returns the purge.Replicator of a node without a cluster.
func newPurgeReplicator(t *testing.T) *purge.Replicator {
	t.Helper()
	l, err := purge.Open(purge.Config{Dir: t.TempDir()}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return purge.NewReplicator(l, nil, nil, true, nil)
}
