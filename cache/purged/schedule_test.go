package purged

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cache/store"
)

// largeDisk adds a disk with a million objects to a store. A pass over it takes an hour, unless it hurries.
type largeDisk struct {
	Store
	passes atomic.Int64
}

func (d *largeDisk) Stats() store.Stats {
	return store.Stats{Disk: store.DiskStats{Directories: []store.DirectoryStats{{Objects: 1_000_000}}}}
}

func (d *largeDisk) Sweep(ctx context.Context, s store.Sweep) error {
	if err := d.Store.Sweep(ctx, s); err != nil || s.Disk == nil {
		return err
	}
	d.passes.Add(1)
	for end := time.Now().Add(time.Hour); time.Now().Before(end) && !s.Hurry() && ctx.Err() == nil; {
		time.Sleep(time.Second)
	}
	return ctx.Err()
}

// runOnLargeDisk sweeps a largeDisk with three responses in memory until the test ends.
func runOnLargeDisk(t *testing.T) (*Table, *largeDisk) {
	table := filledTable(t, 3)
	disk := &largeDisk{Store: table.store}
	table.store = disk
	ended := make(chan error)
	go func() { ended <- table.Run(t.Context()) }()
	t.Cleanup(func() { <-ended })
	return table, disk
}

func mustPurge(t *testing.T, table *Table, all ...Purge) uint64 {
	t.Helper()
	order, err := table.Purge(all)
	if err != nil {
		t.Fatal(err)
	}
	return order
}

// The purge of one URL frees memory soon, but waits a day for the disk and stays in the table until then.
func TestOneURLDoesNotSweepALargeDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, disk := runOnLargeDisk(t)
		order := mustPurge(t, table, Purge{Kind: URL, Host: "a.test", Name: "/0"})
		time.Sleep(2 * time.Second)
		if n, _ := table.PurgeCount(order); disk.Store.Stats().Memory.Objects != 2 || n.Memory != 1 || !n.MemoryCounted || n.Counted {
			t.Errorf("%d objects in memory, counted %+v", disk.Store.Stats().Memory.Objects, n)
		}
		time.Sleep(sweepDelayMax - time.Minute)
		if disk.passes.Load() != 0 || table.SweptOrder() >= order || table.Filter(&store.Meta{URL: table.URLHash("https://a.test/0")}) != nil {
			t.Fatalf("%d passes, swept up to %d", disk.passes.Load(), table.SweptOrder())
		}
		time.Sleep(2 * time.Minute)
		later := mustPurge(t, table, Purge{Kind: URL, Host: "a.test", Name: "/1"})
		if time.Sleep(2 * time.Second); disk.Store.Stats().Memory.Objects != 1 {
			t.Error("memory is not swept during a pass over the disk")
		}
		time.Sleep(2 * time.Hour)
		if swept := table.SweptOrder(); disk.passes.Load() != 1 || swept < order || swept >= later {
			t.Errorf("%d passes, swept up to %d, want %d", disk.passes.Load(), swept, order)
		}
	})
}

func TestLargeDiskSweepTriggers(t *testing.T) {
	urls := func(n int) (all []Purge) {
		for i := range n {
			all = append(all, Purge{Kind: URL, Host: "a.test", Name: fmt.Sprint("/", i)})
		}
		return all
	}
	repeat := func(n int, name string) func(*testing.T, *Table) {
		return func(t *testing.T, table *Table) {
			for range n {
				mustPurge(t, table, Purge{Kind: Group, Host: "a.test", Name: name})
			}
		}
	}
	invalidate := func(n int, saved bool) func(*testing.T, *Table) {
		return func(_ *testing.T, table *Table) {
			table.purges.invalidations.journalOK.Store(saved)
			for i := range n {
				table.Invalidate([]uint64{table.URLHash(fmt.Sprint(i))}, nil, 0)
			}
		}
	}
	for _, tt := range []struct {
		name         string
		do           func(*testing.T, *Table)
		starts, ends bool // within a minute
	}{
		{"a group", repeat(1, "g"), false, false},
		{"1,000 URLs", func(t *testing.T, table *Table) { mustPurge(t, table, urls(1000)...) }, false, false},
		{"10,000 URLs", func(t *testing.T, table *Table) { mustPurge(t, table, urls(10_000)...) }, true, false},
		{"a host", func(t *testing.T, table *Table) { mustPurge(t, table, Purge{Kind: Host, Host: "a.test"}) }, true, false},
		{"everything, replayed", func(_ *testing.T, table *Table) { _ = table.Replay(1, []Purge{{Kind: Everything}}) }, true, false},
		{"10,000 invalidations", invalidate(10_000, true), false, false},
		{"20,000 invalidations", invalidate(20_000, true), true, false},
		{"an invalidation that cannot be saved", invalidate(1, false), true, false},
		{"a crowded table", func(t *testing.T, table *Table) { mustPurge(t, table, urls(70_000)...) }, true, true},
		{"crowded invalidations", invalidate(140_000, true), true, true},
		{"many log entries for one name", repeat(70_000, "g"), true, true},
		{"large log entries for one name", repeat(70, strings.Repeat("g", 1<<20)), true, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			table, disk := runOnLargeDisk(t)
			tt.do(t, table)
			time.Sleep(time.Minute)
			if starts, ends := disk.passes.Load() > 0, table.SweptOrder() > 0; starts != tt.starts || ends != tt.ends || table.purges.underPressure() {
				t.Errorf("%s: started %v, ended %v, load %.2f", tt.name, starts, ends, table.purges.loadFactor())
			}
		})
	}
}

// A flood of purges restarts a slow pass, so that the first pass to finish covers them all.
func TestHighLoadRestartsASlowPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, disk := runOnLargeDisk(t)
		mustPurge(t, table, Purge{Kind: Host, Host: "a.test"})
		time.Sleep(time.Minute + time.Second/2)
		order := mustPurge(t, table, Purge{Kind: Group, Host: "a.test", Name: strings.Repeat("g", 65<<20)})
		time.Sleep(3 * time.Second)
		if s := table.Stats(); table.SweptOrder() != order || disk.passes.Load() != 2 || s.Sweeps.Load() != 1 || s.SweepsFailed.Load() != 0 {
			t.Errorf("swept up to %d of %d in %d passes, %d failed", table.SweptOrder(), order, s.Sweeps.Load(), s.SweepsFailed.Load())
		}
	})
}

// The sweep can see a purge in the table before its order is published.
func TestSweepCountsAPurgeThatIsBeingWritten(t *testing.T) {
	table := filledTable(t, 3)
	g := &table.purges
	order := mustPurge(t, table, Purge{Kind: URL, Host: "a.test", Name: "/0"}) + 1
	table.sweepMemory(t.Context())
	hashed, err := table.hashNames([]Purge{{Kind: URL, Host: "a.test", Name: "/1"}})
	if err != nil {
		t.Fatal(err)
	}
	g.write(order, hashed)
	table.sweepMemory(t.Context())
	g.order.Store(order)
	table.sweepMemory(t.Context())
	if n, _ := table.PurgeCount(order); n.Memory != 1 || !n.MemoryCounted {
		t.Errorf("counted %+v, want one response in memory", n)
	}
}
