package purge

import (
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"context"
)

func startOnDisk(tb testing.TB, dir string, fsys filesystem) (*Log, *fakeCache) {
	tb.Helper()
	tune := defaultTuning
	tune.fs = fsys
	l, err := open(Config{Dir: filepath.Join(dir, "purge")}, slog.New(slog.DiscardHandler), tune)
	if err != nil {
		tb.Fatal(err)
	}
	disk := &fakeStore{}
	disk.claim(l.Incarnation(), l.Boot())
	c := newFakeCache(l.Boot(), disk)
	if err := l.Replay(c); err != nil {
		tb.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ran := make(chan error, 1)
	go func() { ran <- l.Run(ctx) }()
	tb.Cleanup(func() {
		cancel()
		if err := <-ran; err != nil {
			tb.Error(err)
		}
	})
	return l, c
}

// BenchmarkPurge measures durable single-URL purges on a real file system, with concurrent callers. The
// syncs/purge metric shows how well they share syncs.
func BenchmarkPurge(b *testing.B) {
	for _, at := range []int{1, 256} {
		b.Run(map[int]string{1: "one at a time", 256: "256 at once"}[at], func(b *testing.B) {
			l, _ := startOnDisk(b, b.TempDir(), osFS{})
			b.ReportAllocs()
			b.SetParallelism(at)
			var next atomic.Int64
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					r := urlRequest(urlOf(int(next.Add(1))))
					if _, err := l.Purge(context.Background(), r); err != nil {
						b.Fatal(err)
					}
				}
			})
			b.ReportMetric(float64(l.Stats().Syncs.Load())/float64(l.Stats().Purges.Load()), "syncs/purge")
		})
	}
}

// BenchmarkOpen replays a log of 100,000 entries.
func BenchmarkOpen(b *testing.B) {
	fsys := newMemFS(1)
	tune := defaultTuning
	tune.fs = fsys
	l, err := open(Config{Dir: testDir}, nil, tune)
	if err != nil {
		b.Fatal(err)
	}
	const entries, perBatch = 100_000, 1000
	for i := 0; i < entries; i += perBatch {
		var batch []*pendingPurge
		for k := range perBatch {
			p := &pendingPurge{entry: Entry{ID: l.nextID(time.Now()), Order: 1<<40 + uint64(i+k), Time: time.Now(), Actor: "bench"}}
			p.entry.Purges = append(p.entry.Purges, purgeOf(urlOf(i+k)))
			p.rawEntry = appendEntry(nil, &p.entry)
			batch = append(batch, p)
		}
		if err := l.write(batch); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportAllocs()
	for b.Loop() {
		l, err := open(Config{Dir: testDir}, nil, tune)
		if err != nil {
			b.Fatal(err)
		}
		if err := l.Replay(newFakeCache(9, &fakeStore{})); err != nil {
			b.Fatal(err)
		}
		if l.Stats().Replayed.Load() != entries {
			b.Fatal(l.Stats().Replayed.Load())
		}
	}
}

// slowFS is the real file system with a delay on each sync. Batching depends on the sync time, which is
// close to zero on some devices.
type slowFS struct{ osFS }

type slowFile struct{ file }

func (f slowFile) Sync() error {
	<-time.After(50 * time.Millisecond)
	return f.file.Sync()
}

func (s slowFS) open(path string) (file, error) { return wrapSlowFile(s.osFS.open(path)) }

func (s slowFS) create(path string) (file, error) { return wrapSlowFile(s.osFS.create(path)) }

func wrapSlowFile(f file, err error) (file, error) {
	if err != nil {
		return nil, err
	}
	return slowFile{f}, nil
}

// At a thousand purges per second, purges share syncs.
func TestPurgeBurstSharesSyncs(t *testing.T) {
	if testing.Short() {
		t.Skip("purges for three seconds")
	}
	l, c := startOnDisk(t, t.TempDir(), slowFS{})
	const perSecond, seconds, at = 1000, 3, 20
	began := time.Now()
	tick := time.NewTicker(time.Second * at / perSecond)
	defer tick.Stop()
	results := make(chan error, perSecond*seconds)
	for i := range perSecond * seconds {
		if i%at == 0 {
			<-tick.C
		}
		go func() {
			_, err := l.Purge(context.Background(), urlRequest(urlOf(i)))
			results <- err
		}()
	}
	for range perSecond * seconds {
		if err := <-results; err != nil {
			t.Fatal(err)
		}
	}
	s := l.Stats()
	t.Logf("%d purges in %v with %d syncs", s.Purges.Load(), time.Since(began).Round(time.Millisecond), s.Syncs.Load())
	if s.Syncs.Load() > perSecond*seconds/4 {
		t.Errorf("%d syncs for %d purges", s.Syncs.Load(), perSecond*seconds)
	}
	if got := len(l.List(ID{}, 10_000)); got != perSecond*seconds || len(c.orderByTarget) != got {
		t.Errorf("%d receipts, %d applied", got, len(c.orderByTarget))
	}
}
