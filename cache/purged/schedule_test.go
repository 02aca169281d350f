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

// Memory is swept during a pass over the disk and during the pause after it. A purge stays in the table
// until a pass that began after it has ended.
func TestPurgeDuringAPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, disk := runOnLargeDisk(t)
		order := mustPurge(t, table, Purge{Kind: URL, Host: "a.test", Name: "/0"})
		time.Sleep(2 * time.Second)
		later := mustPurge(t, table, Purge{Kind: URL, Host: "a.test", Name: "/1"})
		time.Sleep(2 * time.Second)
		if n, _ := table.PurgeCount(later); disk.Store.Stats().Memory.Objects != 1 || n.Memory != 1 || !n.MemoryCounted || n.Counted {
			t.Errorf("%d objects in memory, counted %+v; want one left and one counted", disk.Store.Stats().Memory.Objects, n)
		}
		time.Sleep(time.Hour)
		last := mustPurge(t, table, Purge{Kind: URL, Host: "a.test", Name: "/2"})
		if time.Sleep(sweepPauseMax / 2); disk.Store.Stats().Memory.Objects != 0 {
			t.Error("memory is not swept during the pause")
		}
		if disk.passes.Load() != 1 || table.SweptOrder() != order || table.Filter(&store.Meta{URL: table.URLHash("https://a.test/1")}) != nil {
			t.Errorf("%d passes, swept up to %d; want 1 and %d", disk.passes.Load(), table.SweptOrder(), order)
		}
		if time.Sleep(3 * time.Hour); disk.passes.Load() != 2 || table.SweptOrder() != last {
			t.Errorf("%d passes, swept up to %d; want 2 and %d", disk.passes.Load(), table.SweptOrder(), last)
		}
	})
}

// Every purge starts a pass, but only a high load makes it hurry.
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
	invalidate := func(n int) func(*testing.T, *Table) {
		return func(_ *testing.T, table *Table) {
			for i := range n {
				table.Invalidate("a.test", []uint64{table.URLHash(fmt.Sprint(i))})
			}
		}
	}
	for _, tt := range []struct {
		name string
		do   func(*testing.T, *Table)
		ends bool // within a minute
	}{
		{"a group", repeat(1, "g"), false},
		{"10,000 URLs", func(t *testing.T, table *Table) { mustPurge(t, table, urls(10_000)...) }, false},
		{"a host", func(t *testing.T, table *Table) { mustPurge(t, table, Purge{Kind: Host, Host: "a.test"}) }, false},
		{"everything, replayed", func(_ *testing.T, table *Table) { _ = table.Replay(1, []Purge{{Kind: Everything}}) }, false},
		{"20,000 invalidations", invalidate(20_000), false},
		{"a crowded table", func(t *testing.T, table *Table) { mustPurge(t, table, urls(70_000)...) }, true},
		{"crowded invalidations", invalidate(140_000), true},
		{"many log entries for one name", repeat(70_000, "g"), true},
		{"large log entries for one name", repeat(70, strings.Repeat("g", 1<<20)), true},
	} {
		synctest.Test(t, func(t *testing.T) {
			table, disk := runOnLargeDisk(t)
			tt.do(t, table)
			time.Sleep(time.Minute)
			if starts, ends := disk.passes.Load() > 0, table.SweptOrder() > 0; !starts || ends != tt.ends || table.purges.underPressure() {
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
