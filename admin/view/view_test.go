package view

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"net/netip"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"edgecdn/cluster/clustertest"
	"edgecdn/internal/trace"
)

// testNode is a View over a fake server.
type testNode struct {
	*View
	hits, requests atomic.Uint64
	starting       atomic.Bool
	problems       []Problem
	configDigest   string
	stop           context.CancelFunc
}

// runInCluster runs a test in a synctest bubble with nodes a, b and c, starting half a second after a
// tick.
func runInCluster(t *testing.T, test func(t *testing.T, a, b, c *testNode)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var wg sync.WaitGroup
		t.Cleanup(func() { wg.Wait(); time.Sleep(time.Minute) })
		var network clustertest.Network
		nodes := map[string]*testNode{"a": {}, "b": {}, "c": {}}
		for name, n := range nodes {
			ctx, stop := context.WithCancel(t.Context())
			n.stop = stop
			n.View = New(Config{
				Members: func() []Member {
					return []Member{{Name: "a", Self: name == "a"}, {Name: "b", Self: name == "b"}, {Name: "c", Self: name == "c"}}
				},
				Dial: network.Node(name).Dial,
				Counters: func(host func(string, HostCounters)) Counters {
					host("a.test", HostCounters{Requests: n.requests.Load(), Hits: n.hits.Load(), Bytes: 100 * n.requests.Load()})
					return Counters{HitLatency: Histogram{1: n.hits.Load()}, PeerBytes: 7 * n.requests.Load()}
				},
				LatencyBounds: []time.Duration{time.Millisecond, 3 * time.Millisecond},
				State:         func() (State, []Endpoint) { return State{}, []Endpoint{{Origin: "web", Nodes: 1, Requests: 2}} },
				HostsVersion:  func() HostsVersion { return HostsVersion{Digest: n.configDigest} },
				Fingerprint:   func(digest string) string { return "hash of " + digest },
				Operations:    func() Operations { return Operations{Notifies: true, Starting: n.starting.Load()} },
				Problems:      func() []Problem { return n.problems },
			})
			wg.Go(func() { n.Run(ctx) })
			wg.Go(func() { n.Serve(ctx, network.Node(name), slog.New(slog.DiscardHandler)) })
		}
		time.Sleep(time.Second / 2)
		test(t, nodes["a"], nodes["b"], nodes["c"])
	})
}

func request(kind Kind, target string) Request {
	r := Request{
		Route: "*.test", Host: "a.test:8080", Target: target, Kind: kind, Status: 200, Bytes: 100, Client: netip.MustParseAddr("192.0.2.1"),
		Start: time.Now(), Method: "GET", UserAgent: "curl", Referrer: "https://b.test/?secret",
	}
	switch kind {
	case Fetched:
		r.Outcome, r.Stored, r.TTL, r.Fetch = "uri-miss", true, 20, trace.Fetch{Origin: "web", Took: time.Millisecond}
	case Uncacheable:
		r.Fetch = trace.Fetch{Origin: "web", UncacheableReason: "private"}
	}
	return r
}

func (n *testNode) recordRequests(times int, r Request) {
	for range times {
		if n.requests.Add(1); r.Kind == Hit {
			n.hits.Add(1)
		}
		n.Record(&r.Summary, func() Request { return r })
	}
}

func checkEqual[T any](t *testing.T, label string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, want %+v", label, got, want)
	}
}

func TestOverviewAddsUpAllNodes(t *testing.T) {
	runInCluster(t, func(t *testing.T, a, b, c *testNode) {
		for range historySeconds + 20 { // no queries during this time
			a.recordRequests(1, request(Hit, "/"))
			b.recordRequests(1, request(Uncacheable, "/cart"))
			c.recordRequests(2, request(Hit, "/"))
			time.Sleep(time.Second)
		}
		for _, n := range []*testNode{a, b, c} {
			o := n.Overview(t.Context(), OverviewQuery{})
			checkEqual(t, "bytes to peers", o.Nodes[2].PeerByteRate, 14)
			checkEqual(t, "plot", o.Series["hit"], slices.Repeat([]uint64{3}, historySeconds))
			checkEqual(t, "figures", []float64{o.Rate, o.ByteRate, o.HitRatio, o.ByteHitRatio, o.HitLatency.P50}, []float64{4, 400, .75, .75, 2})
			checkEqual(t, "hosts", o.Hosts, []Host{{"a.test", 4, .75, 0, 0, 0, 400}})
			checkEqual(t, "endpoints", o.Endpoints, []Endpoint{{Origin: "web", Nodes: 3, Requests: 6}})
			checkEqual(t, "lists that nobody asked for", len(o.Top), 0)
		}
		c.stop()
		time.Sleep(8 * time.Second)
		o := a.Overview(t.Context(), OverviewQuery{})
		checkEqual(t, "missing", o.Nodes[1].Missing+","+o.Nodes[2].Missing, ",no answer")
		checkEqual(t, "the past of the missing node stays", o.Series["hit"][100], 3)
		checkEqual(t, "its present does not", o.Series["hit"][historySeconds-1], 0)
	})
}

func TestProblemsAreMergedWorstFirst(t *testing.T) {
	runInCluster(t, func(t *testing.T, a, b, c *testNode) {
		down, since := Problem{Level: Critical, What: "down"}, time.Now().UTC()
		a.problems, b.problems, c.problems = []Problem{{Level: Warning, What: "soon"}}, []Problem{down, down}, []Problem{down}
		c.problems[0].Since = since
		checkEqual(t, "problems", b.Problems(t.Context()), []Problem{
			{Level: Critical, What: "down", Since: since, LastSeen: since, Nodes: []string{"b", "c"}, Where: "on b, c"},
			{Level: Warning, What: "soon", LastSeen: since, Nodes: []string{"a"}, Where: "on a"},
		})
	})
}

func TestNodesDoNotRelyOnAStartingNotifier(t *testing.T) {
	runInCluster(t, func(t *testing.T, a, b, c *testNode) {
		notifiers := func() []bool {
			return []bool{a.IsNotifier(t.Context()), b.IsNotifier(t.Context()), c.IsNotifier(t.Context())}
		}
		checkEqual(t, "notifiers", notifiers(), []bool{true, false, false})
		a.starting.Store(true)
		checkEqual(t, "notifiers while a starts", notifiers(), []bool{true, true, false})
	})
}

func TestTopLists(t *testing.T) {
	runInCluster(t, func(t *testing.T, a, b, _ *testNode) {
		for i := range 400 {
			a.recordRequests(1, request(Fetched, fmt.Sprint("/search?q=secret", i)))
		}
		a.recordRequests(20, request(Uncacheable, "/cart"))
		b.recordRequests(10, request(Uncacheable, "/cart"))
		b.recordRequests(5, request(Fetched, "/news"))
		a.recordRequests(5, request(Fetched, "/news"))
		b.recordRequests(15, request(Hit, "/news"))
		collapsed := request(Fetched, "/waited")
		collapsed.Fetch.SharedWith = "another"
		b.recordRequests(1, collapsed)
		top := func(host string) map[string][]Row {
			return a.Overview(t.Context(), OverviewQuery{Lists: ListNames[:], Host: host}).Top
		}
		all := top("")
		checkEqual(t, "fetches", all["fetches"][1:], []Row{{"a.test:8080/cart", "http", 30, 30, 0, 0, 0, "origin says private"}, {"a.test:8080/news", "http", 10, 25, .6, 0, 1, "fresh for only 20 s"}})
		checkEqual(t, "advice on queries", strings.Contains(all["fetches"][0].Why, "q varies most; see cache.key.query"), true)
		checkEqual(t, "queries shown", strings.Contains(fmt.Sprint(all), "secret"), false)
		checkEqual(t, "clients", all["clients"], []Row{{Key: "192.0.2.1", PerMinute: 456}})
		checkEqual(t, "by host", top("A.test"), all)
		checkEqual(t, "by configured name", top("*.test"), all)
		checkEqual(t, "by another host", top("a.tes")["requests"], []Row{})
		time.Sleep(15 * time.Minute)
		checkEqual(t, "much later", top("")["requests"], []Row{})
		checkEqual(t, "remembered reason", b.LastFetch("a.test:8080", "/cart").Text+b.LastFetch("a.test:8080", "/news").Text, "origin says private")
	})
}

// Half of the hits are for unique URLs, and only a sample is counted.
func TestTopListUnderLoad(t *testing.T) {
	runInCluster(t, func(t *testing.T, a, _, _ *testNode) {
		rng := rand.New(rand.NewPCG(1, 2))
		for range 240 {
			for range 200 {
				a.recordRequests(1, request(Hit, "/hot"))
				a.recordRequests(1, request(Hit, fmt.Sprint("/", rng.Uint64())))
			}
			time.Sleep(time.Second)
		}
		if hot := a.topRowsOf(byRequests, "")[0]; hot.Key != "a.test:8080/hot" || math.Abs(hot.PerMinute/12000-1) > .2 { // over eight standard deviations
			t.Errorf("first is %+v, want /hot at 12000 a minute", hot)
		}
	})
}

func TestTail(t *testing.T) {
	runInCluster(t, func(t *testing.T, a, b, c *testNode) {
		failed := request(Uncacheable, "/x/failed")
		failed.Status = 502
		c.recordRequests(1, failed)
		c.recordRequests(otherRingSize, request(Fetched, "/other"))
		tail, _ := a.Tail(Filter{Path: "/x"}, "", 10, FollowRequestsMax)
		poll := func() (text string) {
			for _, e := range tail.Poll(t.Context()).Requests {
				text += e.Node + e.Target + " "
			}
			return text
		}
		checkEqual(t, "past", poll(), "c/x/failed ")
		b.recordRequests(50_000, request(Hit, "/other")) // hardly any hit is sampled now
		b.recordRequests(1, request(Hit, "/x/1"))
		time.Sleep(time.Millisecond)
		a.recordRequests(1, request(Fetched, "/x/2"))
		checkEqual(t, "new", poll(), "b/x/1 a/x/2 ")
		checkEqual(t, "nothing twice", poll(), "")
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() { b.recordRequests(250, request(Hit, "/x")) })
		}
		wg.Wait()
		batch := tail.Poll(t.Context())
		checkEqual(t, "shown and skipped", []int{len(batch.Requests), int(batch.Skipped)}, []int{FollowRequestsMax, 1000 - FollowRequestsMax})
		for range watchesMax {
			tail, _ = a.Tail(Filter{}, "b", 0, FollowRequestsMax)
			batch = tail.Poll(t.Context())
		}
		checkEqual(t, "over the limit", batch.Missing, map[string]string{"b": "too many viewers"})
		time.Sleep(2 * watchTimeout)
		checkEqual(t, "watches left", len(*b.watches.Load()), 0)
	})
}

func TestFilters(t *testing.T) {
	s := Summary{Host: "a.test", Target: "/a/b", ID: "7f", Kind: Validated, Status: 404, Duration: time.Second}
	for want, queries := range map[string]string{
		"true":  "status=404 status=4XX outcome=miss outcome=validated slower=1s path=/a&id=7f",
		"false": "status=403 outcome=error outcome=error&status=404 status=5xx outcome=hit slower=2s path=/b id=7 host=b.test",
		"error": "status=4 status=40x outcome=good slower=5 path=a",
	} {
		for query := range strings.FieldsSeq(queries) {
			values, _ := url.ParseQuery(query)
			got := "error"
			if f, err := ParseFilter(values.Get); err == nil {
				got = fmt.Sprint(f.matches(&s))
			}
			checkEqual(t, query, got, want)
		}
	}
}

func TestClientTextIsCopiedTruncatedAndEscaped(t *testing.T) {
	n := &testNode{View: New(Config{})}
	buffer := []byte("/\x1b\xff\u202eä" + strings.Repeat("x", 8<<10))
	text := unsafe.String(&buffer[0], len(buffer))
	r := request(Fetched, text)
	r.Host, r.ID, r.Method, r.UserAgent, r.Referrer = text, text, text, text, text
	n.recordRequests(1, r)
	clear(buffer)
	for _, got := range []string{n.serveTail(&tailQuery{Recent: 1}).Entries[0].Target, n.topRowsOf(byFetches, "")[0].Key, n.topRowsOf(byAgents, "")[0].Key} {
		if !strings.HasPrefix(got, "/%1B%FF%E2%80%AEäx") || !strings.HasSuffix(got, "x…") || len(got) > 512 {
			t.Errorf("got %q", got)
		}
	}
}

func TestParseExplainQuery(t *testing.T) {
	for text, want := range map[string]string{
		" HTTPS://A.test/a b?ä#top\n": "https a.test /a%20b?%C3%A4", "a.test?to=http://b": " a.test /?to=http://b",
		"[::1]:8080//x": " [::1]:8080 //x", "bücher.test": " xn--bcher-kva.test /",
		"": "error", "/path": "error", "ftp://a.test/": "error", "user@a.test/": "error",
	} {
		got := "error"
		if p, err := (&ExplainQuery{URL: text}).Parse(); err == nil {
			got = p.Scheme + " " + p.Authority + " " + p.Target
		}
		checkEqual(t, text, got, want)
	}
}

func TestOverviewSeparatesErrorsAndShowsTheComparedHash(t *testing.T) {
	runInCluster(t, func(t *testing.T, a, b, c *testNode) {
		a.configDigest, b.configDigest = "X", "X" // c runs a release that sends no digest
		failed := request(Uncacheable, "/")
		failed.Status = 502
		b.recordRequests(2, failed)
		c.recordRequests(1, failed)
		c.recordRequests(4, request(Uncacheable, "/"))
		time.Sleep(time.Second)
		o := a.Overview(t.Context(), OverviewQuery{})
		checkEqual(t, "series", sum(o.Series["uncacheable"]), 7)
		checkEqual(t, "errors in the last second", o.ErrorSeries["uncacheable"][historySeconds-1], 3)
		checkEqual(t, "kinds with errors", len(o.ErrorSeries), 1)
		checkEqual(t, "hashes", []string{o.Nodes[0].HostsHash, o.Nodes[1].HostsHash, o.Nodes[2].HostsHash}, []string{"hash of X", "hash of X", ""})
	})
}
