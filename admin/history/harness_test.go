package history

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"edgecdn/admin/view"
)

const day = 24 * time.Hour

// process is a History over fake counters. In a synctest bubble, time starts at midnight on 2000-01-01.
type process struct {
	*History
	t           testing.TB
	stop        func()
	off         atomic.Bool
	clockOffset atomic.Int64

	lock      sync.Mutex
	counters  map[string]view.HostCounters
	peerBytes uint64
	rows      []view.IntervalRow
	origins   []Origin
	faults    []view.Problem
}

func newProcess(t testing.TB, dir string) *process {
	p := &process{t: t, counters: map[string]view.HostCounters{}}
	p.History = New(Config{
		Dir: dir, Log: slog.New(slog.DiscardHandler), Enabled: func() bool { return !p.off.Load() },
		Members: func() []view.Member { return []view.Member{{Name: "a", Self: true}} },
		Counters: func(host func(string, view.HostCounters)) view.Counters {
			p.lock.Lock()
			defer p.lock.Unlock()
			for name, c := range p.counters {
				host(name, c)
			}
			return view.Counters{PeerBytes: p.peerBytes}
		},
		Rows: func(reset bool) []view.IntervalRow {
			p.lock.Lock()
			defer p.lock.Unlock()
			rows := slices.Clone(p.rows)
			if reset {
				p.rows = nil
			}
			return rows
		},
		Origins: func(reset bool) []Origin {
			p.lock.Lock()
			defer p.lock.Unlock()
			origins := slices.Clone(p.origins)
			if reset {
				p.origins = nil
			}
			return origins
		},
		Problems: func() []view.Problem {
			p.lock.Lock()
			defer p.lock.Unlock()
			return p.faults
		},
	})
	p.now = func() time.Time { return time.Now().Add(time.Duration(p.clockOffset.Load())) }
	return p
}

// startProcess runs a process for a second, so that tests do not act at the very end of an interval.
func startProcess(t *testing.T, dir string) *process {
	p := newProcess(t, dir)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { p.Run(ctx) })
	running.Go(func() { p.WatchProblems(ctx) })
	p.stop = func() { cancel(); running.Wait() }
	t.Cleanup(p.stop)
	pass(time.Second)
	return p
}

// pass advances the time of a synctest bubble.
func pass(d time.Duration) { <-time.After(d) }

// serve counts a response to client, and one byte to a peer.
func (p *process) serve(host, client string, bytes uint64) {
	p.lock.Lock()
	defer p.lock.Unlock()
	c := p.counters[host]
	p.counters[host] = view.HostCounters{Requests: c.Requests + 1, Bytes: c.Bytes + bytes}
	p.peerBytes++
	p.rows = append(p.rows, view.IntervalRow{List: "client-bytes", Route: host, Host: host, Key: client, Count: bytes})
}

func (p *process) setProblems(problems ...view.Problem) {
	p.lock.Lock()
	defer p.lock.Unlock()
	p.faults = problems
}

func allTime() Query {
	return Query{Since: time.Unix(0, 0), Until: time.Now().AddDate(20, 0, 0), Lists: view.ListNames[:]}
}

func (p *process) all() *Report { return p.Report(p.t.Context(), allTime()) }

func (p *process) files(pattern string) []string {
	names, _ := filepath.Glob(filepath.Join(p.cfg.Dir, pattern))
	return names
}

func (p *process) size() (bytes int64) {
	for _, name := range p.files("*") {
		info, err := os.Stat(name)
		check(p.t, "stat", err, nil)
		bytes += info.Size()
	}
	return bytes
}

func (p *process) writeFile(dayStart int64, kind string, content []byte) {
	check(p.t, "write", os.WriteFile(p.dir.pathOf(file{day: span{Start: dayStart}, kind: kind}), content, 0o600), nil)
}

func check[T any](t testing.TB, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s: got %+v, want %+v", what, got, want)
	}
}
