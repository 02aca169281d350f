package peer

// A test site has real caches, stores and cluster connections on loopback. Tests control each node's
// view of the members and its purge state.

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"edgecdn/cache"
	"edgecdn/cache/cachekey"
	"edgecdn/cache/purged"
	"edgecdn/cache/store"
	"edgecdn/cluster"
	"edgecdn/config"
	"edgecdn/internal/grant"
	"edgecdn/origin"
	"edgecdn/origin/proxy"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// clusters tracks the running clusters. Leaving takes seconds, so only TestMain waits for them.
var clusters sync.WaitGroup

type suite struct{ *testing.M }

func (s suite) Run() int {
	defer clusters.Wait()
	return s.M.Run()
}

func TestMain(m *testing.M) {
	// A memberlist probe may briefly outlive Shutdown.
	goleak.VerifyTestMain(suite{m}, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).triggerFunc"))
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	late, tick := time.After(time.Minute), time.Tick(2*time.Millisecond)
	for !ok() {
		select {
		case <-tick:
		case <-late:
			t.Fatalf("not within a minute: %s", what)
		}
	}
}

type site struct {
	t         *testing.T
	originURL string // the origin's URL
	nodes     []*testNode

	mu                 sync.Mutex
	originRangeHeaders []string // the Range of each GET at the origin
}

type testNode struct {
	*cluster.Cluster
	site           *site
	name           string
	peers          *Peers
	cache          *cache.Cache
	proxy          *proxy.Proxy
	store          *store.Tiered
	table          atomic.Pointer[route.Table]
	frontendServer *httptest.Server
	memory         grant.Ledger
	memberView     atomic.Pointer[[]cluster.Member]

	behindOnPurges, unresponsive, failSends atomic.Bool  // lags on purges; never responds; fails Send
	congested                               atomic.Bool  // the connections that it dials are slow
	pauseMu                                 sync.RWMutex // requests from peers block while this is locked
	conns                                   sync.Map     // the connections that it has dialled
}

func (n *testNode) Members() []cluster.Member { return *n.memberView.Load() }

func (n *testNode) Dial(ctx context.Context, node, alpn string) (net.Conn, error) {
	conn, err := n.Cluster.Dial(ctx, node, alpn)
	if err == nil {
		n.conns.Store(conn, nil)
		if n.congested.Load() {
			conn = slowConn{conn}
		}
	}
	return conn, err
}

func (n *testNode) Send(node string, _ uint8, msg []byte) error {
	if n.failSends.Load() {
		return cluster.ErrNoStream
	}
	n.site.nodes[node[0]-'a'].peers.receiveInvalidations(n.name, msg)
	return nil
}

func (n *testNode) Barrier() ([]byte, bool) { return []byte(n.name), true }

func (n *testNode) Await(_ context.Context, from string, barrier []byte, _ func()) bool {
	n.pauseMu.RLock()
	defer n.pauseMu.RUnlock()
	if n.unresponsive.Load() {
		<-n.site.t.Context().Done()
	}
	return string(barrier) == from && !n.behindOnPurges.Load()
}

// newSite is startSite for a parallel test.
func newSite(t *testing.T, host string, handler http.HandlerFunc, sites ...string) *site {
	t.Parallel()
	return startSite(t, host, handler, sites...)
}

// startSite starts the nodes a, b, ... in the given sites. host is YAML for the only host; the
// origin's shield is the site "shield".
func startSite(t *testing.T, host string, handler http.HandlerFunc, sites ...string) *site {
	s := &site{t: t}
	originServer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			s.mu.Lock()
			s.originRangeHeaders = append(s.originRangeHeaders, r.Header.Get("Range"))
			s.mu.Unlock()
		}
		w.Header().Set("Cache-Control", "max-age=600")
		handler(w, r)
	}))
	t.Cleanup(originServer.Close)
	s.originURL = originServer.URL
	for i := range sites {
		n := &testNode{site: s, name: string(rune('a' + i))}
		var members []cluster.Member
		for k, at := range sites {
			members = append(members, cluster.Member{Name: string(rune('a' + k)), Self: k == i, Site: at, SharesCache: true, StreamUp: true, Status: cluster.Alive, Phase: cluster.Serving})
		}
		n.memberView.Store(&members)
		n.start(n.configure(host))
		s.nodes = append(s.nodes, n)
		for _, n := range s.nodes {
			eventually(t, "all have joined", func() bool { return n.liveMembers() == i+1 && n.peers.memberSnapshot.Load().self.SharesCache })
		}
	}
	return s
}

// startOwnerAndRequester starts a site of two nodes, and returns the owner of path and the other node.
func startOwnerAndRequester(t *testing.T, host string, handler http.HandlerFunc) (s *site, requester, owner *testNode) {
	s = newSite(t, host, handler, "fra", "fra")
	if s.owner("fra", path) == s.nodes[0] {
		return s, s.nodes[1], s.nodes[0]
	}
	return s, s.nodes[0], s.nodes[1]
}

const path = "/page"

func (n *testNode) liveMembers() (count int) {
	for _, m := range n.Cluster.Members() {
		if m.Status == cluster.Alive || m.Status == cluster.Suspect {
			count++
		}
	}
	return count
}

func (n *testNode) configure(host string) *config.Config {
	dir := n.site.t.TempDir()
	cfg := must(config.Parse("edge.yaml", fmt.Appendf(nil, `
node: %s
data: %q
server: {http: ["127.0.0.1:0"]}
store: {memory: {bytes: 256MiB}, disk: [{path: %q, bytes: 512MiB}]}
cluster: {listen: "127.0.0.1:0", secrets: [a secret of this test], preset: wan}
origins: {o: {url: %q}, impatient: {url: %[4]q, header_timeout: 1ms}, bucket: {url: %[4]q, host: bucket.test}}
hosts: [{names: ["*"], origin: o, %s}]
`, n.name, dir, dir+"/cache", n.site.originURL, host), func(string) (string, bool) { return "", false }))
	n.table.Store(must(route.NewTable(cfg.Hosts)))
	return cfg
}

func configWith(timeout time.Duration) Config {
	o := Origin{Shield: "shield", Timeout: time.Minute, HeaderTimeout: time.Minute}
	return Config{Timeout: timeout, Origins: map[string]Origin{"o": o, "impatient": o, "bucket": o}}
}

func (n *testNode) start(cfg *config.Config) {
	t, log := n.site.t, slog.New(slog.DiscardHandler)
	for _, other := range n.site.nodes {
		cfg.Cluster.Seeds = append(cfg.Cluster.Seeds, other.Address().String())
	}
	cfg.Store.Prepare, cfg.Cluster.Dir = cache.Prepare, must(os.MkdirTemp("", "cluster"))
	n.Cluster, n.store = must(cluster.New(cfg.Cluster, cluster.Hooks{}, log)), must(store.Open(cfg.Store, log))
	origins := must(origin.New(cfg.Origins, log))
	isBucket := func(name string) bool { return name == "bucket" }
	n.proxy = proxy.New(proxy.Config{Name: n.name, Origin: origins, Unframed: origin.IsCloseDelimited, ReadOnly: isBucket})
	n.cache = cache.New(cache.Config{Store: n.store, Proxy: n.proxy, Match: n.match})
	n.peers = New(configWith(time.Minute), Hooks{Cluster: n, Purges: n, Cache: n.cache, Match: n.match, Memory: &n.memory}, log)
	n.cache.SetPeers(n.peers)
	n.frontendServer = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n.cache.ServeHTTP(w, r.WithContext(message.NewContext(r.Context(), n.request(r.Method, r.RequestURI, r.Header))))
	}))
	n.frontendServer.Client().Transport.(*http.Transport).DisableCompression = true
	var running sync.WaitGroup
	running.Go(func() { n.peers.Run(t.Context()) })
	running.Go(func() { n.store.Run(t.Context()) })
	ctx := t.Context()
	clusters.Go(func() {
		n.Cluster.Run(ctx)
		os.RemoveAll(cfg.Cluster.Dir)
	})
	t.Cleanup(func() {
		n.cache.Close()
		n.frontendServer.Close()
		running.Wait()
		origins.Close()
		n.store.Close()
	})
}

func (n *testNode) match(host, target string) (*route.Route, error) {
	return n.table.Load().Match(host, target)
}

// request builds and routes a request, as package gate would.
func (n *testNode) request(method, target string, header http.Header) *message.Request {
	r := &message.Request{
		Method: method, Scheme: "http", Authority: "a.test", Host: "a.test", Target: target, Proto: message.HTTP1,
		Client: netip.MustParseAddrPort("192.0.2.7:4711"), Local: netip.MustParseAddrPort("192.0.2.1:8080"),
		Country: header.Get("Test-Country"),
	}
	for name := range header {
		r.Fields = append(r.Fields, message.Field{Name: strings.ToLower(name), Value: header.Get(name)})
	}
	routeRequest := route.Request{Method: method, Scheme: r.Scheme, Host: r.Host, Target: target, Fields: r.Fields, Client: r.Client.Addr(), Port: r.Local.Port()}
	r.Route = must(must(n.match(r.Host, target)).Apply(&routeRequest))
	return r
}

func (s *site) owner(site, target string) *testNode {
	n := s.nodes[0]
	return s.nodes[n.peers.Owner(site, n.request("GET", target, nil))[0]-'a']
}

// editMember changes n's view of another member, and waits until n uses it.
func (n *testNode) editMember(other *testNode, change func(*cluster.Member)) {
	members := append([]cluster.Member(nil), n.Members()...)
	change(&members[other.name[0]-'a'])
	n.memberView.Store(&members)
	for range 2 { // the first refresh may have started before the change
		before := n.peers.memberSnapshot.Load()
		eventually(n.site.t, "a new view", func() bool { return n.peers.memberSnapshot.Load() != before })
	}
}

// sendRequest sends a request with fields written as "Name: value".
func (n *testNode) sendRequest(method, target string, fields ...string) *http.Response {
	req := must(http.NewRequest(method, n.frontendServer.URL+target, nil))
	for _, f := range fields {
		name, value, _ := strings.Cut(f, ": ")
		req.Header.Add(name, value)
	}
	return must(n.frontendServer.Client().Do(req))
}

// expectBody gets path and checks the body.
func (n *testNode) expectBody(want string, fields ...string) *http.Response {
	n.site.t.Helper()
	resp := n.sendRequest("GET", path, fields...)
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err != nil || string(body) != want {
		n.site.t.Errorf("%s answers %s, %d bytes %.40q, %v; want %d bytes %.40q (%s)", n.name, resp.Status, len(body), body, err, len(want), want, cacheStatusHeader(resp))
	}
	return resp
}

func cacheStatusHeader(resp *http.Response) string {
	return strings.Join(resp.Header.Values("Cache-Status"), ", ")
}

func (s *site) originFetches() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]string(nil), s.originRangeHeaders...)
}

func (s *site) expectFetches(want int) {
	s.t.Helper()
	if got := s.originFetches(); len(got) != want {
		s.t.Errorf("%d requests at the origin, want %d; their ranges: %q", len(got), want, got)
	}
}

// expectResults checks the node's counts, written as "hit=1 miss=2".
func (n *testNode) expectResults(want string) {
	n.site.t.Helper()
	var got []string
	for i, name := range ResultLabels {
		if count := n.peers.stats.Requests[i].Load(); count > 0 {
			got = append(got, fmt.Sprintf("%s=%d", name, count))
		}
	}
	if strings.Join(got, " ") != want {
		n.site.t.Errorf("%s counts %q, want %q", n.name, got, want)
	}
}

func (n *testNode) objectsOnDisk() int {
	eventually(n.site.t, "copies are written", func() bool { return n.store.Stats().CopiesPending == 0 })
	return int(n.store.Stats().Disk.Directories[0].Objects)
}

// expectMarkerOnDisk checks that the disk has the object under path's primary key.
func (n *testNode) expectMarkerOnDisk() {
	n.site.t.Helper()
	key := n.store.Hasher().Key(string(cachekey.Append(nil, n.request("GET", path, nil))))
	eventually(n.site.t, "the marker is in memory and on disk", func() bool {
		found, _ := n.store.Peek(key)
		for _, stored := range found {
			stored.Close()
		}
		return len(found) == 2
	})
}

func (s *site) purge(soft bool) {
	for _, n := range s.nodes {
		must(n.cache.Purges().Purge([]purged.Purge{{Kind: purged.Everything, Soft: soft, At: time.Now()}}))
	}
}
