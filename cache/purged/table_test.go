package purged

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/cache/store"
	"edgecdn/internal/testlevel"
	"edgecdn/internal/testseed"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

func newGenerations() *generations {
	g := &generations{}
	g.init(&Stats{})
	return g
}

// The table agrees with a map for any purges, and drops exactly the swept entries.
func TestGenerationsMatchAMap(t *testing.T) {
	const seed = 1
	rng := rand.New(rand.NewPCG(seed, 0))
	g := newGenerations()
	type orders struct{ hard, soft uint64 }
	want := map[uint64]*orders{}
	hashes := make([]uint64, 3000)
	for i := range hashes {
		hashes[i] = rng.Uint64()>>1 | uint64(i%2)<<63
		if i%5 == 0 { // collide in the table and the filter
			hashes[i] = uint64(i)<<40 | 77
		}
	}
	for range 20_000 {
		hash := hashes[rng.IntN(len(hashes))]
		m := hashedName{hash: hash, kind: []Kind{URL, Prefix, Host, Group}[hash%4], soft: rng.IntN(2) == 0, staleAt: 1}
		order, err := g.apply([]hashedName{m})
		if err != nil {
			t.Fatal(err)
		}
		if want[hash] == nil {
			want[hash] = &orders{}
		}
		if m.soft {
			want[hash].soft = order
		} else {
			want[hash].hard = order
		}
		if rng.IntN(1000) == 0 {
			swept := order - rng.Uint64N(2000)%order
			g.dropSwept(swept)
		}
		hash = hashes[rng.IntN(len(hashes))]
		above := max(g.sweptOrder.Load(), order-rng.Uint64N(3000)%order)
		var expected orders
		if w := want[hash]; w != nil {
			expected = *w
		}
		meta := []store.Meta{{URL: hash}, {Host: hash}, {Groups: []uint64{0, hash}}}[rng.IntN(3)]
		got := g.match(&meta, above)
		got.staleAt = 0
		for _, n := range []*uint64{&expected.hard, &expected.soft} {
			if *n <= above {
				*n = 0
			}
		}
		if got != (match{hardOrder: expected.hard, softOrder: expected.soft}) {
			t.Fatalf("seed %d: %x above %d: %+v, want %+v", seed, hash, above, got, expected)
		}
	}
	if n := g.table.Load().usedSlots; n > len(want) {
		t.Errorf("%d entries for %d hashes", n, len(want))
	}
}

// The filter rejects nearly all names that were not purged.
func TestFilterFalsePositives(t *testing.T) {
	rng := testseed.Rand(t)
	table := newGenerationTable(10_000)
	for range 10_000 {
		hash := rng.Uint64()
		table.allocSlot(hash).key.Store(hash)
	}
	wrong := 0
	for range 10_000 {
		if table.filter.mayHave(rng.Uint64()) {
			wrong++
		}
	}
	if wrong > 200 {
		t.Errorf("of 10,000 names that are not there the filter has %d", wrong)
	}
}

// fillInvalidations fills the main table, so that further invalidations go to the overflow table.
func fillInvalidations(g *generations) {
	hashes, rng := make([]uint64, generationsMax), rand.New(rand.NewPCG(1, 2))
	for i := range hashes {
		hashes[i] = rng.Uint64()
	}
	g.invalidate(anyHost, anyHost, hashes)
}

// Until their table is full, invalidations have no false matches.
func TestInvalidationsAreExact(t *testing.T) {
	testlevel.SkipRace(t)
	g := newGenerations()
	fillInvalidations(g)
	named, others := rand.New(rand.NewPCG(1, 2)), rand.New(rand.NewPCG(3, 4))
	for range generationsMax {
		if g.match(&store.Meta{Groups: []uint64{named.Uint64()}}, 0).hardOrder != 1 || g.match(&store.Meta{URL: others.Uint64()}, 0).hardOrder != 0 {
			t.Fatal("an invalidation matches too little or too much")
		}
	}
}

// A full table still takes purges, up to a second limit. Invalidations count towards neither.
func TestPurgesFull(t *testing.T) {
	testlevel.SkipRace(t)
	table := filledTable(t, 0)
	g := &table.purges
	apply := func(hashed []hashedName, want error, wantFull bool) {
		t.Helper()
		_, err := g.apply(hashed)
		applied := g.match(&store.Meta{URL: hashed[0].hash}, 0).hardOrder != 0
		if full, _ := table.Backlog(); !errors.Is(err, want) || applied != (want == nil) || full != wantFull {
			t.Errorf("%v, applied %v, full %v; want %v, full %v", err, applied, full, want, wantFull)
		}
	}
	rng := testseed.Rand(t)
	hashed := make([]hashedName, acceptedGenerationsMax+1)
	for i := range generationsMax + 2 {
		hashed[i] = hashedName{hash: rng.Uint64(), kind: Group}
	}
	g.invalidate(anyHost, anyHost, []uint64{1, 2, 3})
	apply(hashed[:generationsMax-1], nil, false)
	apply(hashed[generationsMax-1:][:1], nil, true)
	apply(hashed[generationsMax:][:1], nil, true)
	apply(hashed[generationsMax+1:], ErrFull, true)
	g.dropSwept(table.Order())
	apply(hashed[:1], nil, false)
	if g.stats.PurgesFull.Load() != 1 || g.stats.PurgeEntries.Load() != 1 {
		t.Errorf("%d refused, %d entries; want 1 each", g.stats.PurgesFull.Load(), g.stats.PurgeEntries.Load())
	}
}

// Passes over memory may be frequent; passes over a disk leave it mostly idle.
func TestPauseAfterSweep(t *testing.T) {
	for _, tt := range []struct{ memory, disk, pause time.Duration }{
		{0, 0, time.Second}, {10 * time.Second, 0, 10 * time.Second}, {0, 10 * time.Second, 500 * time.Second},
		{10 * time.Second, 5 * time.Second, 260 * time.Second}, {0, time.Hour, 10 * time.Minute},
	} {
		if pause := pauseAfter(tt.memory, tt.disk); pause != tt.pause {
			t.Errorf("memory %v, disk %v: %v", tt.memory, tt.disk, pause)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		table := filledTable(t, 1)
		if pause, err := table.Sweep(t.Context(), func() bool { return false }); pause != sweepPause || err != nil {
			t.Error(pause, err)
		}
	})
}

func TestPurgeCheck(t *testing.T) {
	deep := strings.Repeat("/a", PrefixDepthMax)
	for _, tt := range []struct {
		p    Purge
		good bool
	}{
		{Purge{Kind: URL, Host: "a.test", Name: "/"}, true},
		{Purge{Kind: URL, Host: "a.test:8443", Scheme: "https", Name: "/a?b"}, true},
		{Purge{Kind: URL, Host: "a.test", Name: "a"}, false},
		{Purge{Kind: URL, Host: "a.test", Name: "/a b"}, false},
		{Purge{Kind: URL, Host: "A.test", Name: "/"}, false},
		{Purge{Kind: URL, Name: "/"}, false},
		{Purge{Kind: URL, Host: "a.test", Scheme: "ftp", Name: "/"}, false},
		{Purge{Kind: Prefix, Host: "a.test", Name: deep}, true},
		{Purge{Kind: Prefix, Host: "a.test", Name: deep + "/"}, true},
		{Purge{Kind: Prefix, Host: "a.test", Name: deep + "/a"}, false},
		{Purge{Kind: Prefix, Host: "a.test", Name: "/a?b"}, false},
		{Purge{Kind: Group, Host: "a.test"}, false},
		{Purge{Kind: Host, Host: "a.test/x"}, false},
		{Purge{Kind: Everything}, true},
		{Purge{}, false},
		{Purge{Kind: 6}, false},
	} {
		if err := tt.p.Check(); (err == nil) != tt.good || err != nil && !errors.Is(err, ErrInvalid) {
			t.Errorf("%+v: %v", tt.p, err)
		}
	}
}

// A path of any depth matches its prefixes of up to 32 segments.
func TestPrefixes(t *testing.T) {
	n := newNameHashers(store.NewHasher(1))
	under := func(path, prefix string) bool {
		return slices.Contains(n.appendPrefixes(nil, "https://a", path), n.prefix.Sum("https://a"+canonicalPrefix(prefix)))
	}
	deep := strings.Repeat("/a", PrefixDepthMax)
	for _, tt := range []struct {
		path, prefix string
		want         bool
	}{
		{"/", "/", true}, {"/a", "/", true}, {"/a/b", "/a", true}, {"/a/b", "/a/", true}, {"/a/b", "/a/b", true},
		{"/a/b", "/a/b/", true}, {"/a/", "/a", true}, {"/a/", "/a/", true}, {"/ab", "/a", false}, {"/a", "/a/b", false},
		{"/a//b", "/a/", true}, {"/a//b", "/a//", true}, {"/a/b", "/a//", false}, {"/A", "/a", false}, {"/a/", "/a//", false},
		{deep, deep, true}, {deep + "/a", deep, true}, {deep + "/a/a", deep, true}, {deep + "/", deep, true}, {deep + "b", deep, false},
	} {
		if got := under(tt.path, tt.prefix); got != tt.want {
			t.Errorf("%s under %s: %v", tt.path, tt.prefix, got)
		}
	}
	if got := len(n.appendPrefixes(nil, "https://a", strings.Repeat("/", 16<<10))); got > PrefixDepthMax+1 {
		t.Errorf("%d hashes", got)
	}
}

// Counting pauses between walks and can be cancelled.
func TestCountsAreBounded(t *testing.T) {
	table := filledTable(t, 3) // never swept
	table.nextCountAt = time.Now().Add(time.Hour)
	order, err := table.Purge([]Purge{{Kind: Host, Host: "a.test"}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := table.CountMemory(ctx, order); err == nil {
		t.Error("counted though it was not its turn")
	}
	if c, ok := table.PurgeCount(order); !ok || c.MemoryCounted {
		t.Errorf("%+v", c)
	}
	if err := table.CountMemory(t.Context(), order+1); err != nil {
		t.Errorf("an order that there is not: %v", err)
	}
	table.nextCountAt = time.Time{}
	if err := table.CountMemory(t.Context(), order); err != nil {
		t.Error(err)
	}
	if c, _ := table.PurgeCount(order); c != (Count{Memory: 3, MemoryCounted: true}) {
		t.Errorf("%+v", c)
	}
}

// filledTable returns a table over a store with n responses of a.test.
func filledTable(t *testing.T, n int) *Table {
	prepare := func(m *store.Meta) (any, int64, error) { return policy.Prepare(m.Header, nil) }
	st, err := store.Open(store.Config{Memory: store.MemoryConfig{Bytes: 64 << 20}, Prepare: prepare}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = st.Close() })
	table, rt := New(Config{Store: st, Settled: func(order uint64) uint64 { return order }}), new(route.Route)
	received := policy.Receive(rt, 200, []message.Field{{"cache-control", "max-age=60"}}, time.Now(), time.Now())
	for i := range n {
		r := &message.Request{Scheme: "https", Host: "a.test", Target: fmt.Sprint("/", i), Route: rt}
		meta := table.NameHashes(r)
		meta.Header, meta.FreshUntil, meta.KeepUntil = received.Response(rt).Encode(), 1<<62, 1<<62
		w, err := st.Create(st.Hasher().Key(r.Target), meta)
		if err != nil {
			t.Fatal(err)
		}
		stored, err := w.Commit(meta)
		if err != nil {
			t.Fatal(err)
		}
		stored.Close()
	}
	return table
}

// A soft purge holds if the clock is set back afterwards, before and after the sweep. That includes a response
// that had expired by the clock at the time.
func TestSoftPurgeSurvivesAClockStep(t *testing.T) {
	for _, age := range []time.Duration{0, time.Hour} {
		table, rt, storedAt := filledTable(t, 0), new(route.Route), time.Now().Add(-age)
		received := policy.Receive(rt, 200, []message.Field{{"cache-control", "max-age=60"}}, storedAt, storedAt)
		meta, inMemory := table.NameHashes(&message.Request{Scheme: "https", Host: "a.test", Target: "/", Route: rt}), received.Response(rt)
		meta.Header, meta.FreshUntil = inMemory.Encode(), inMemory.FreshUntil()
		if _, err := table.Purge([]Purge{{Kind: Everything, Soft: true}}); err != nil {
			t.Fatal(err)
		}
		table.purges.admits(&meta, inMemory, new(atomic.Uint64), true)
		sweptMeta := table.Filter(&meta)
		swept, err := policy.Decode(sweptMeta.Header)
		if err != nil || table.Filter(sweptMeta) != sweptMeta {
			t.Fatalf("the swept header gives %v, or changes again; want it to stay", err)
		}
		for name, p := range map[string]*policy.Response{"in memory": inMemory, "swept": swept} {
			now := time.Now().Add(-24 * time.Hour).UnixNano()
			if use, sentAge := p.Usable(now), p.SentAge(rt, now); use != policy.UseValidate || sentAge < 60 {
				t.Errorf("%s, stored %v ago: use %d with Age %d, want a revalidation and an Age above the TTL", name, age, use, sentAge)
			}
		}
	}
}

func TestSoftPurgeCountsOnlyFreshResponsesOnDisk(t *testing.T) {
	prepare := func(m *store.Meta) (any, int64, error) { return policy.Prepare(m.Header, nil) }
	st, err := store.Open(store.Config{Disk: []store.DiskConfig{{Path: t.TempDir(), Bytes: 1 << 30}}, Prepare: prepare}, nil)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = st.Run(ctx) })
	defer func() { stop(); running.Wait(); _ = st.Close() }()
	table, rt := New(Config{Store: st, Settled: func(order uint64) uint64 { return order }}), new(route.Route)
	for _, age := range []time.Duration{0, time.Hour, 2 * time.Hour} {
		r, storedAt := &message.Request{Scheme: "https", Host: "a.test", Target: "/" + age.String(), Route: rt}, time.Now().Add(-age)
		received := policy.Receive(rt, 200, []message.Field{{"cache-control", "max-age=600"}}, storedAt, storedAt)
		meta, p := table.NameHashes(r), received.Response(rt)
		meta.Header, meta.FreshUntil, meta.KeepUntil, meta.Length = p.Encode(), p.FreshUntil(), 1<<62, store.BodyMax+1 // too large for memory
		w, err := st.Create(st.Hasher().Key(r.Target), meta)
		if err != nil {
			t.Fatal(err)
		}
		_, writeErr := w.Write(make([]byte, meta.Length))
		stored, err := w.Commit(meta)
		if err := errors.Join(writeErr, err); err != nil {
			t.Fatal(err)
		}
		stored.Close()
	}
	order, err := table.Purge([]Purge{{Kind: Host, Host: "a.test", Soft: true}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := table.Sweep(t.Context(), func() bool { return true }); err != nil {
		t.Fatal(err)
	}
	if c, _ := table.PurgeCount(order); c.Disk != 1 {
		t.Errorf("the count is %+v, want 1 on disk", c)
	}
}
