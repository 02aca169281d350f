package purge

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"edgecdn/cache/purged"
)

// fakeCache applies purges to objects that survive restarts, as the cache and its
// disk tier do.
type fakeCache struct {
	mu             sync.Mutex
	order          uint64
	orderByTarget  map[purged.Purge]uint64 // the highest order of each target
	countsByOrder  map[uint64]purged.Count
	sweptOrder     uint64
	purgeTableFull bool
	crowded        atomic.Bool   // the result of Backlog
	unblockPurge   chan struct{} // if not nil, Purge waits for it
	disk           *fakeStore
}

type fakeStore struct {
	logIncarnation Incarnation
	bootCount      uint64       // the latest boot number
	lostVersions   map[int]bool // versions that claim has deleted because a boot number was repeated
	objectsByURL   map[string][]object
}

type object struct {
	order   uint64 // the order when its fetch began
	version int
}

// claim imitates store.Tiered.Claim. A boot number repeats if a start could not write the log's head.
func (o *fakeStore) claim(log Incarnation, boot uint64) {
	switch {
	case o.logIncarnation != log:
		o.logIncarnation, o.objectsByURL, o.lostVersions = log, map[string][]object{}, map[int]bool{}
	case boot <= o.bootCount:
		for _, versions := range o.objectsByURL {
			for _, v := range versions {
				o.lostVersions[v.version] = true
			}
		}
		clear(o.objectsByURL)
	}
	o.bootCount = boot
}

func newFakeCache(boot uint64, disk *fakeStore) *fakeCache {
	return &fakeCache{order: boot << 40, orderByTarget: map[purged.Purge]uint64{}, countsByOrder: map[uint64]purged.Count{}, disk: disk}
}

func (c *fakeCache) Purge(all []purged.Purge) (uint64, error) {
	if c.unblockPurge != nil {
		<-c.unblockPurge
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.purgeTableFull {
		return 0, purged.ErrFull
	}
	c.order++
	c.raisePurgeOrders(c.order, all)
	c.countsByOrder[c.order] = purged.Count{Memory: int64(len(all)), MemoryCounted: true}
	return c.order, nil
}

func (c *fakeCache) Replay(order uint64, all []purged.Purge) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.raisePurgeOrders(order, all)
	return nil
}

func (c *fakeCache) raisePurgeOrders(order uint64, all []purged.Purge) {
	for _, p := range all {
		p.Soft, p.At = false, time.Time{}
		c.orderByTarget[p] = max(c.orderByTarget[p], order)
	}
}

func (c *fakeCache) CountPurge(context.Context, []purged.Purge) (purged.Count, error) {
	return purged.Count{Memory: 3, Disk: 4}, nil
}

func (c *fakeCache) PurgeCount(order uint64) (purged.Count, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, ok := c.countsByOrder[order]
	return n, ok
}

func (c *fakeCache) CountMemory(context.Context, uint64) error { return nil }

func (c *fakeCache) SweptOrder() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sweptOrder
}

// store adds an object as if it had been fetched now.
func (c *fakeCache) store(url string, version int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.disk.objectsByURL[url] = append(c.disk.objectsByURL[url], object{c.order, version})
}

func (c *fakeCache) servedVersions(url string) (versions []int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, o := range c.disk.objectsByURL[url] {
		if o.order >= c.orderByTarget[purgeOf(url)] {
			versions = append(versions, o.version)
		}
	}
	return versions
}

// sweep deletes the purged objects and then drops the purges.
func (c *fakeCache) sweep() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for p, order := range c.orderByTarget {
		url := p.Scheme + "://" + p.Host + p.Name
		c.disk.objectsByURL[url] = slices.DeleteFunc(c.disk.objectsByURL[url], func(o object) bool { return o.order < order })
	}
	clear(c.orderByTarget)
	c.sweptOrder = c.order
	for order, n := range c.countsByOrder {
		n.Disk, n.Counted = 2, true
		c.countsByOrder[order] = n
	}
}

func purgeOf(url string) purged.Purge {
	return urlRequest(url).Targets[0]
}

func urlRequest(urls ...string) Request { return requestOf(URL, "", urls...) }

// requestOf builds a purge request for targets of one kind. host is used only for groups.
func requestOf(kind Kind, host string, texts ...string) Request {
	r := Request{Kind: kind, Actor: "test"}
	for _, text := range texts {
		target, problem := kind.Parse(text)
		if problem != "" {
			panic(problem)
		}
		if kind == Group {
			target.Host = host
		}
		r.Targets = append(r.Targets, target)
	}
	return r
}

type syncBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// testNode is a running log with a fake cache and captured log output.
type testNode struct {
	*Log
	cache     *fakeCache
	logOutput *syncBuffer
	ticks     chan time.Time
	cancel    context.CancelFunc
	runErr    chan error
}

const testDir = "data/purge"

func smallTuning(fsys filesystem) tuning {
	t := defaultTuning
	t.fs = fsys
	t.segmentBytes = 512
	t.receiptsMin = 5
	return t
}

func startNode(t *testing.T, tune tuning, disk *fakeStore) *testNode {
	t.Helper()
	n, err := tryStartNode(tune, disk)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.stop() })
	return n
}

func tryStartNode(tune tuning, disk *fakeStore) (*testNode, error) {
	logOutput := new(syncBuffer)
	l, err := open(Config{Dir: testDir}, slog.New(slog.NewTextHandler(logOutput, nil)), tune)
	if err != nil {
		return nil, err
	}
	disk.claim(l.Incarnation(), l.Boot())
	c := newFakeCache(l.Boot(), disk)
	if err := l.Replay(c); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	ctx, cancel := context.WithCancel(context.Background())
	n := &testNode{Log: l, cache: c, logOutput: logOutput, ticks: make(chan time.Time), cancel: cancel, runErr: make(chan error, 1)}
	go func() { n.runErr <- l.run(ctx, n.ticks) }()
	return n, nil
}

// recordSweepProgress makes Run record the sweep's progress, and waits until it has.
func (n *testNode) recordSweepProgress() {
	for range 2 { // Run receives the second tick only after handling the first
		select {
		case n.ticks <- time.Now():
		case err := <-n.runErr: // Run has returned
			n.runErr <- err
		}
	}
}

// stop ends Run and waits for it. It is idempotent.
func (n *testNode) stop() {
	n.cancel()
	n.runErr <- <-n.runErr
}

func (n *testNode) purgeURL(url string) (Receipt, error) {
	return n.Purge(context.Background(), urlRequest(url))
}

func urlOf(i int) string { return fmt.Sprintf("https://www.example.com/%d", i) }

func verifyNoLeaks(m *testing.M) { goleak.VerifyTestMain(m) }

func waitFor(t *testing.T, ok func() bool) {
	t.Helper()
	deadline := time.After(2 * time.Minute)
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatal("it does not come about")
		}
	}
}
