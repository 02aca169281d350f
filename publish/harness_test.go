package publish

// An in-memory cluster for tests that run in a synctest bubble.

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cluster"
	"edgecdn/cluster/clustertest"
	"edgecdn/internal/wait"
	"edgecdn/publish/rules"
)

const testHost = "www.example.com"

type testCluster struct {
	t             *testing.T
	mu            sync.Mutex
	nodes         []*testNode
	network       clustertest.Network
	dir           string
	hosts         [][]string
	slowNetwork   bool // see slowConn
	announceHeads bool
}

// testNode implements Cluster. Unless testCluster.announceHeads is set, heads spread only through the
// peer protocol.
type testNode struct {
	*Sites
	cluster              *testCluster
	peer                 Peer // guarded by cluster.mu
	refusesConns         bool // refuses connections, like a node that is only a name server
	outdated             bool // runs a release that is too old to be called
	dir                  string
	cfg                  Config
	ctx                  context.Context
	stop                 func()
	draining             atomic.Bool  // the node's own view; peer.Draining is its peers' view
	clockSkew            atomic.Int64 // clock skew in nanoseconds
	partition            atomic.Int32 // the side of a network partition that it is on
	seesOnlyOwnPartition bool         // knows no node outside its partition; guarded by cluster.mu
	announcedHead        Head         // guarded by cluster.mu

	restrictions map[string]string // by a host's first name; guarded by cluster.mu
}

func inCluster(t *testing.T, size int, test func(t *testing.T, nodes []*testNode)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{t: t, dir: fastTempDir(t), hosts: [][]string{{testHost}}}
		for range size {
			c.add(Config{})
		}
		test(t, c.nodes)
	})
}

func (c *testCluster) add(cfg Config) *testNode {
	n := &testNode{cluster: c, peer: Peer{Name: string(rune('a' + len(c.nodes)))}, dir: filepath.Join(c.dir, fmt.Sprint(len(c.nodes))), cfg: cfg}
	c.mu.Lock()
	c.nodes = append(c.nodes, n)
	c.mu.Unlock()
	n.start()
	return n
}

func (n *testNode) withLock(change func()) {
	n.cluster.mu.Lock()
	defer n.cluster.mu.Unlock()
	change()
}

func (n *testNode) start() {
	t := n.cluster.t
	var previous [][]string
	if n.Sites != nil {
		previous = n.previousHosts
	}
	sites, err := Open(Node{Name: n.peer.Name, Dir: n.dir, PreviousHosts: previous, Host: func(string) string { return "" }, IsPreview: isTestPreview, Cluster: n, Draining: n.draining.Load}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	sites.now = func() time.Time { return time.Now().Add(time.Duration(n.clockSkew.Load())) }
	sites.Apply(n.cfg, n.cluster.hosts)
	sites.SetRestrictions(func(name string) (restrictions string) {
		n.withLock(func() { restrictions = n.restrictions[name] })
		return restrictions
	})
	if n.cfg.Previews != (PreviewConfig{}) {
		sites.SetPreviewHosts(1)
	}
	ctx, cancel := context.WithCancel(t.Context())
	n.withLock(func() { n.Sites, n.ctx, n.peer.Reachable, n.peer.Dead = sites, ctx, true, false })
	var running sync.WaitGroup
	running.Go(func() { sites.Run(ctx) })
	n.stop = func() {
		n.withLock(func() { n.peer.Reachable, n.peer.Dead = false, true })
		cancel()
		running.Wait()
		synctest.Wait()
	}
	t.Cleanup(n.stop)
	<-sites.joinDone
}

func (n *testNode) Peers() (peers []Peer) {
	n.withLock(func() {
		for _, other := range n.cluster.nodes {
			if other != n && other.partition.Load() == n.partition.Load() {
				peers = append(peers, other.peer)
			} else if other != n && !n.seesOnlyOwnPartition {
				peers = append(peers, Peer{Name: other.peer.Name, Dead: true, OutOfService: other.peer.OutOfService})
			}
		}
	})
	return peers
}

func (n *testNode) Dial(ctx context.Context, name, alpn string) (net.Conn, error) {
	var refuses, slow, outdated bool
	n.withLock(func() { outdated = n.cluster.nodes[name[0]-'a'].outdated })
	if outdated {
		return nil, cluster.ErrOutdated
	}
	if n.withLock(func() {
		refuses, slow = n.cluster.nodes[name[0]-'a'].refusesConns || n.peer.Dead, n.cluster.slowNetwork
	}); refuses {
		return nil, errors.New("connection refused")
	}
	conn, err := n.cluster.network.Node(n.peer.Name).Dial(ctx, name, alpn)
	if err == nil && slow {
		conn = &slowConn{Conn: conn, ctx: n.cluster.t.Context()}
	}
	return conn, err
}

// slowConn takes 5 ms for each request and 400 ms for each file in an archive.
type slowConn struct {
	net.Conn
	ctx    context.Context
	inFile bool
}

func (c *slowConn) Write(p []byte) (int, error) {
	wait.For(c.ctx, 5*time.Millisecond)
	return c.Conn.Write(p)
}

func (c *slowConn) Read(p []byte) (int, error) {
	if c.inFile {
		wait.For(c.ctx, 400*time.Millisecond)
	}
	n, err := c.Conn.Read(p[:min(len(p), 1024)])
	c.inFile = bytes.Contains(p[:n], []byte("ustar"))
	return n, err
}

// split partitions the given nodes from the others. Without arguments it heals the partition.
func (c *testCluster) split(isolated ...*testNode) {
	cut := map[string]bool{}
	for _, n := range c.nodes {
		n.withLock(func() { n.seesOnlyOwnPartition = false })
		if cut[n.peer.Name] = slices.Contains(isolated, n); cut[n.peer.Name] {
			n.partition.Store(1)
		} else {
			n.partition.Store(0)
		}
	}
	c.network.Partition(func(from, to string) bool { return cut[from] != cut[to] })
}

// wipe stops a node and empties its disk.
func (n *testNode) wipe() {
	n.stop()
	os.RemoveAll(n.dir)
	n.withLock(func() { n.announcedHead = Head{} })
}

// fastTempDir prefers an in-memory file system, where syncs are free.
func fastTempDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "edge-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func (n *testNode) Listen(alpn string) net.Listener {
	return n.cluster.network.Node(n.peer.Name).Listen(alpn)
}

func (n *testNode) TakeOut(name, _ string) error {
	n.withLock(func() { n.cluster.nodes[name[0]-'a'].peer.OutOfService = true })
	return nil
}

func (n *testNode) Searching() bool { return false }

func (n *testNode) Announce(site string, h Head) error {
	var receivers []*Sites
	n.withLock(func() {
		for _, other := range n.cluster.nodes {
			if n.cluster.announceHeads && other.peer.Reachable && other.partition.Load() == n.partition.Load() && h.after(other.announcedHead) {
				other.announcedHead, receivers = h, append(receivers, other.Sites)
			}
		}
	})
	for _, sites := range receivers {
		sites.RecordPeerHead(site, h)
	}
	return nil
}

func (n *testNode) Announced(string) (h Head) {
	n.withLock(func() { h = n.announcedHead })
	return h
}

// testSite returns the site of testHost.
func (n *testNode) testSite() *Site {
	site, _ := n.Site(testHost, false)
	return site
}

// archive builds a tar archive from pairs of name and content, followed by the entries in more.
func archive(files []string, more ...tar.Header) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for i := 0; i < len(files); i += 2 {
		w.WriteHeader(&tar.Header{Name: files[i], Size: int64(len(files[i+1]))})
		io.WriteString(w, files[i+1])
	}
	for _, h := range more {
		w.WriteHeader(&h)
	}
	w.Close()
	return b.Bytes()
}

func (n *testNode) tryChange(c Change, files ...string) (Receipt, error) {
	site := n.testSite()
	if files != nil {
		l, err := site.Unpack(bytes.NewReader(archive(files)), c.Allowance)
		if err != nil {
			return Receipt{}, err
		}
		c.Action, c.Files = Publish, l.Files
	}
	return site.Change(n.ctx, c)
}

func (n *testNode) change(c Change, files ...string) Receipt {
	n.cluster.t.Helper()
	r, err := n.tryChange(c, files...)
	if err != nil {
		n.cluster.t.Fatal(err)
	}
	return r
}

func (n *testNode) publish(files ...string) Receipt {
	n.cluster.t.Helper()
	return n.change(Change{}, files...)
}

// get returns the content of a path, or its status, or "error".
func (n *testNode) get(name string) string {
	found, err := n.Find(n.ctx, testHost, Request{Path: name, URL: rules.URL{Path: "/" + name}})
	if err != nil {
		return "error"
	} else if found.Status != 200 {
		return fmt.Sprint(found.Status)
	}
	r, err := found.Open(n.ctx, found.File, 0, found.File.Size)
	if err != nil {
		return "error"
	}
	defer r.Close()
	content, _ := io.ReadAll(r)
	return string(content)
}

// wantContent checks pairs of a path and the result expected from get.
func (n *testNode) wantContent(pairs ...string) {
	n.cluster.t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if got := n.get(pairs[i]); got != pairs[i+1] {
			n.cluster.t.Errorf("node %s, /%s: %.40q, want %.40q", n.node.Name, pairs[i], got, pairs[i+1])
		}
	}
}
