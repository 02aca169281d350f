package purge

// integration_test.go tests the log with the real cache and store.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"edgecdn/cache"
	"edgecdn/cache/cachetest"
	"edgecdn/cache/store"
	"edgecdn/internal/testlevel"
	"edgecdn/internal/testseed"
	"edgecdn/internal/unit"
	"edgecdn/origin/proxy"
	httpmessage "edgecdn/request/message"
	"edgecdn/request/route"
)

// realOrigin responds with the sequence number of the fetch, and with cache tags derived from the path.
type realOrigin struct {
	mu             sync.Mutex
	fetches        int
	blockedTargets map[string]chan struct{} // by target; the response waits for the channel
	failing        bool
}

func (o *realOrigin) respond(r *http.Request) (*http.Response, error) {
	target := r.RequestURI
	o.mu.Lock()
	o.fetches++
	body := strconv.Itoa(o.fetches)
	hold, failing := o.blockedTargets[target], o.failing
	o.mu.Unlock()
	if failing {
		return nil, errors.New("the origin is away")
	}
	if hold != nil {
		<-hold
	}
	return &http.Response{
		StatusCode: 200, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, ContentLength: int64(len(body)),
		Header: http.Header{
			"Cache-Control": {"max-age=36000, stale-if-error=36000"}, "Etag": {`"1"`},
			"Surrogate-Key": {"all group" + target[len(target)-1:]},
		},
		Body: io.NopCloser(strings.NewReader(body)),
	}, nil
}

// realNode is a log, a cache and a store, connected as in production.
type realNode struct {
	t          *testing.T
	origin     *realOrigin
	log        *Log
	store      *store.Tiered
	cache      *cache.Cache
	table      *route.Table
	cancel     context.CancelFunc
	goroutines sync.WaitGroup
	stopSweeps func() // returns when no sweep is running
}

func startRealNode(t *testing.T, dir string, o *realOrigin) *realNode {
	t.Helper()
	n := &realNode{t: t, origin: o}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var err error
	n.log, err = Open(Config{Dir: filepath.Join(dir, "purge")}, slog.New(slog.DiscardHandler))
	must(err)
	n.store, err = store.Open(store.Config{
		Memory:  store.MemoryConfig{Bytes: 8 * unit.MiB},
		Disk:    []store.DiskConfig{{Path: filepath.Join(dir, "cache"), Bytes: 64 * unit.MiB}},
		Prepare: cache.Prepare,
	}, slog.New(slog.DiscardHandler))
	must(err)
	n.table, err = route.NewTable([]route.Host{{Names: []string{"*"}, Origin: "o"}})
	must(err)
	n.cache = cache.New(cache.Config{
		Store: n.store, Proxy: proxy.New(proxy.Config{Origin: cachetest.Origin(o.respond)}), Match: n.table.Match,
	})
	_, err = n.store.Claim(n.log.Incarnation(), n.log.Boot(), n.log.LastSweptBoot(), n.log.Swept())
	must(err)
	n.cache.Purges().SetBootNumber(n.log.Boot())
	must(n.log.Replay(n.cache.Purges()))
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	sweepCtx, cancelSweeps := context.WithCancel(ctx)
	sweepsEnded := make(chan struct{})
	sweep := func(context.Context) error {
		defer close(sweepsEnded)
		return n.cache.Purges().Run(sweepCtx)
	}
	n.stopSweeps = func() {
		cancelSweeps()
		<-sweepsEnded
	}
	for _, run := range []func(context.Context) error{n.store.Run, sweep, n.log.Run} {
		n.goroutines.Go(func() {
			if err := run(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	t.Cleanup(n.stop)
	return n
}

func (n *realNode) stop() {
	if n.cancel == nil {
		return
	}
	n.cancel()
	n.cancel = nil
	n.cache.Close()
	n.goroutines.Wait()
	if err := n.store.Close(); err != nil {
		n.t.Error(err)
	}
}

// get requests a URL. It returns the number of the fetch that produced the response, and whether it was
// a cache hit.
func (n *realNode) get(host, target string) (version int, hit bool) {
	n.t.Helper()
	rt, err := n.table.Match(host, target)
	if err != nil {
		n.t.Fatal(err)
	}
	r := &httpmessage.Request{Method: "GET", Scheme: "https", Authority: host, Host: host, Target: target, Route: rt}
	req := httptest.NewRequest("GET", "https://"+host+target, nil)
	w := httptest.NewRecorder()
	n.cache.ServeHTTP(w, req.WithContext(httpmessage.NewContext(n.t.Context(), r)))
	version, err = strconv.Atoi(w.Body.String())
	if w.Code == 502 {
		return 0, false
	}
	if err != nil || w.Code != 200 {
		n.t.Fatalf("%d %q", w.Code, w.Body)
	}
	return version, strings.Contains(w.Header().Get("Cache-Status"), "; hit")
}

func (n *realNode) onDisk() int { return n.store.Stats().Disk.Directories[0].Objects }

// waitWritten waits until the disk holds the given number of objects and has no pending writes.
func (n *realNode) waitWritten(objects int) {
	n.t.Helper()
	waitFor(n.t, func() bool {
		disk := n.store.Stats().Disk.Directories[0]
		return int(disk.Objects) == objects && disk.BacklogBytes == 0
	})
}

// copyDir copies the files that a process would leave if it were killed now. It copies the log first,
// so that the log is never newer than the store.
func copyDir(t *testing.T, from string) string {
	to := t.TempDir()
	for _, part := range []string{"purge", "cache"} {
		err := filepath.WalkDir(filepath.Join(from, part), func(name string, d os.DirEntry, err error) error {
			if err != nil {
				if os.IsNotExist(err) { // deleted during the walk
					return nil
				}
				return err
			}
			rest, _ := filepath.Rel(from, name)
			if d.IsDir() {
				return os.MkdirAll(filepath.Join(to, rest), 0o750)
			}
			data, err := os.ReadFile(name)
			if os.IsNotExist(err) {
				return nil
			}
			if err != nil {
				return err
			}
			return os.WriteFile(filepath.Join(to, rest), data, 0o640)
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return to
}

// purgedUpTo maps each URL to the number of the last fetch that an acknowledged purge covers. Responses
// up to that number must not be served.
type purgedUpTo map[string]int

var realHosts = []string{"a.example", "b.example"}

func realTargets() (all []string) {
	for i := range 12 {
		all = append(all, fmt.Sprintf("/d%d/e%d/%d", i%2, i%3, i%4))
	}
	return all
}

// randomPurge makes a random purge and records it in gone.
func (n *realNode) randomPurge(rng *rand.Rand, gone purgedUpTo) {
	host := realHosts[rng.IntN(len(realHosts))]
	target := realTargets()[rng.IntN(12)]
	var r Request
	var named func(host, target string) bool
	switch k := rng.IntN(40); {
	case k < 20:
		r = urlRequest("https://" + host + target)
		named = func(h, t string) bool { return h == host && t == target }
	case k < 30:
		prefix := target[:[]int{3, 6}[rng.IntN(2)]]
		r = requestOf(Prefix, "", host+prefix)
		named = func(h, t string) bool { return h == host && strings.HasPrefix(t, prefix+"/") }
	case k < 38:
		last := target[len(target)-1:]
		r = requestOf(Group, host, "group"+last, "other")
		named = func(h, t string) bool { return h == host && strings.HasSuffix(t, last) }
	case k == 38:
		r = requestOf(Host, "", host)
		named = func(h, _ string) bool { return h == host }
	default:
		r.Kind = All
		named = func(string, string) bool { return true }
	}
	n.origin.mu.Lock()
	before := n.origin.fetches
	n.origin.mu.Unlock()
	if _, err := n.log.Purge(n.t.Context(), r); err != nil {
		n.t.Fatal(err)
	}
	for _, h := range realHosts {
		for _, target := range realTargets() {
			if named(h, target) {
				gone[h+target] = before
			}
		}
	}
}

// TestRestarts purges, fetches, restarts and kills at random. No response covered by an acknowledged
// purge may be served again.
func TestRestarts(t *testing.T) {
	rounds := 8
	if testlevel.Full() {
		rounds = 60
	}
	rng := rand.New(rand.NewPCG(testseed.For(t), 0))
	dir, o, gone := t.TempDir(), &realOrigin{}, purgedUpTo{}
	fromDisk, purges := 0, 0
	for range rounds {
		n := startRealNode(t, dir, o)
		for range 400 {
			host, target := realHosts[rng.IntN(2)], realTargets()[rng.IntN(12)]
			if rng.IntN(8) == 0 {
				n.randomPurge(rng, gone)
				purges++
				continue
			}
			version, hit := n.get(host, target)
			if version <= gone[host+target] {
				t.Fatalf("%s%s: fetch %d is served, and %d was purged", host, target, version, gone[host+target])
			}
			if hit && n.log.Boot() > 1 {
				fromDisk++
			}
		}
		if rng.IntN(3) > 0 {
			n.get(realHosts[0], realTargets()[0]) // store an object, in case the last purge removed them all
			waitFor(t, func() bool { return n.onDisk() > 0 })
		}
		if rng.IntN(2) == 0 {
			dir = copyDir(t, dir)
		}
		n.stop()
	}
	if fromDisk == 0 {
		t.Error("nothing came from before a restart: the test shows nothing")
	}
	t.Logf("%d purges, %d hits", purges, fromDisk)
}

// A response stored after a purge survives the restart that replays the purge, and the purged response
// does not return. The same holds after the sweep, when nothing is replayed.
func TestReplayKeepsNewerResponses(t *testing.T) {
	for _, swept := range []bool{false, true} {
		dir, o := t.TempDir(), &realOrigin{}
		n := startRealNode(t, dir, o)
		update := func(host string) (version int) {
			for range 3 {
				version, _ = n.get(host, "/x/1")
			}
			return version
		}
		old := update("a.example")
		other := update("b.example")
		n.waitWritten(2)
		receipt, err := n.log.Purge(t.Context(), requestOf(Prefix, "", "a.example/x"))
		if err != nil {
			t.Fatal(err)
		}
		if !swept { // simulate a kill right after the purge, before any new fetch
			again := startRealNode(t, copyDir(t, dir), o)
			if v, hit := again.get("a.example", "/x/1"); v == old || hit {
				t.Error("purged, and back after a restart")
			}
			if v, hit := again.get("b.example", "/x/1"); v != other || !hit {
				t.Error("not purged, and gone")
			}
			again.stop()
			waitFor(t, func() bool { return n.onDisk() == 1 }) // so that waitWritten does not count the old object
		}
		newer := update("a.example")
		if swept {
			waitFor(t, func() bool {
				r, ok := n.log.Receipt(receipt.ID)
				return ok && r.State == Swept && r.Counts.Counted
			})
			if r, _ := n.log.Receipt(receipt.ID); r.Counts.Memory+r.Counts.Disk > 1 {
				t.Errorf("counted %+v", r.Counts)
			}
		}
		n.waitWritten(2)
		second := startRealNode(t, copyDir(t, dir), o)
		if v, hit := second.get("a.example", "/x/1"); v != newer || !hit {
			t.Errorf("swept %v: fetch %d (hit %v) after the restart, not %d", swept, v, hit, newer)
		}
		if replayed := second.log.Stats().Replayed.Load(); swept && replayed != 0 {
			t.Errorf("%d replayed that were swept", replayed)
		}
		// Orders keep increasing across the restart, even if nothing was replayed.
		if _, err := second.log.Purge(t.Context(), urlRequest("https://a.example/x/1")); err != nil {
			t.Fatal(err)
		}
		if v, hit := second.get("a.example", "/x/1"); v == newer || hit {
			t.Errorf("swept %v: what an earlier start stored is not purged", swept)
		}
		second.stop()
		n.stop()
	}
}

// A restart preserves the purge mode. With the origin down, a hard-purged URL fails, and a soft-purged
// one is served stale because of stale-if-error.
func TestPurgeModesSurviveRestart(t *testing.T) {
	t.Run("before the sweep", func(t *testing.T) { testPurgeModesSurviveRestart(t, false) })
	t.Run("after the sweep", func(t *testing.T) { testPurgeModesSurviveRestart(t, true) })
}

func testPurgeModesSurviveRestart(t *testing.T, swept bool) {
	dir, o := t.TempDir(), &realOrigin{}
	n := startRealNode(t, dir, o)
	n.stopSweeps() // copyDir is not atomic: it could pair an old segment with a new list of survivors
	versions := map[string]int{}
	targets := []string{"/hard/1", "/soft/1", "/none/1"}
	for range 3 {
		for _, target := range targets {
			versions[target], _ = n.get("a.example", target)
		}
	}
	n.waitWritten(3)
	soft := requestOf(Prefix, "", "a.example/soft")
	soft.Soft = true
	for _, r := range []Request{requestOf(Prefix, "", "a.example/hard"), requestOf(Group, "a.example", "group2"), soft} {
		if _, err := n.log.Purge(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	check := func(n *realNode, when string) {
		t.Helper()
		versions := maps.Clone(versions)
		versions["/hard/1"] = 0
		for target, want := range versions {
			if got, hit := n.get("a.example", target); got != want || hit != (target == "/none/1") {
				t.Errorf("%s: %s is fetch %d (hit %v), want %d", when, target, got, hit, want)
			}
		}
	}
	o.mu.Lock()
	o.failing = true
	o.mu.Unlock()
	check(n, "before")
	if swept {
		if _, err := n.cache.Purges().Sweep(t.Context(), nil); err != nil {
			t.Fatal(err)
		}
	}
	copied := copyDir(t, dir)
	n.stop()
	again := startRealNode(t, copied, o)
	check(again, "after")
	// Once the origin is back, the stale response is revalidated.
	o.mu.Lock()
	o.failing = false
	o.mu.Unlock()
	if got, _ := again.get("a.example", "/soft/1"); got == versions["/soft/1"] {
		t.Error("stale, and not validated")
	}
}

// A lost log empties the store.
func TestLostLogEmptiesStore(t *testing.T) {
	dir, o := t.TempDir(), &realOrigin{}
	n := startRealNode(t, dir, o)
	var old int
	for range 3 {
		old, _ = n.get("a.example", "/1")
	}
	n.waitWritten(1)
	n.stop()
	whole := startRealNode(t, copyDir(t, dir), o)
	if v, hit := whole.get("a.example", "/1"); v != old || !hit {
		t.Fatal("it was not kept: the test shows nothing")
	}
	whole.stop()
	if err := os.RemoveAll(filepath.Join(dir, "purge")); err != nil {
		t.Fatal(err)
	}
	n = startRealNode(t, dir, o)
	if v, hit := n.get("a.example", "/1"); v == old || hit {
		t.Error("what may have been purged is served")
	}
}

// A fetch that began before a purge is not cached, however long it takes.
func TestFetchBeforePurge(t *testing.T) {
	o := &realOrigin{blockedTargets: map[string]chan struct{}{"/1": make(chan struct{})}}
	n := startRealNode(t, t.TempDir(), o)
	var first int
	done := make(chan struct{})
	go func() { first, _ = n.get("a.example", "/1"); close(done) }()
	waitFor(t, func() bool { o.mu.Lock(); defer o.mu.Unlock(); return o.fetches == 1 })
	if _, err := n.log.Purge(t.Context(), requestOf(Host, "", "a.example")); err != nil {
		t.Fatal(err)
	}
	hold := o.blockedTargets["/1"]
	o.mu.Lock()
	o.blockedTargets = nil
	o.mu.Unlock()
	close(hold)
	<-done
	if v, hit := n.get("a.example", "/1"); v == first || hit {
		t.Error("what was fetched before the purge is served after it")
	}
}
