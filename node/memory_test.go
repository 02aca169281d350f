package node

import (
	"context"
	"log/slog"
	"runtime/debug"
	"testing"

	"edgecdn/cache/store"
	"edgecdn/internal/machine"
	"edgecdn/internal/unit"
)

func TestHeapLimit(t *testing.T) {
	const mib = 1 << 20
	for _, tt := range []struct {
		name string
		storeMemory
		group int64
		want  int64 // with programBytes
	}{
		{"empty store: all of the budget may become index", storeMemory{1024 * mib, 0, 0}, 0, (1024 + 256 + 512) * mib},
		{"full of bodies: room to work is left", storeMemory{1024 * mib, 1024 * mib, 0}, 0, (256 + 512) * mib},
		{"bodies over the budget for a moment", storeMemory{1024 * mib, 1100 * mib, 0}, 0, (256 + 512) * mib},
		{"the index of the disk tier", storeMemory{1024 * mib, 1024 * mib, 100 * mib}, 0, (256 + 100 + 512) * mib},
		{"a control group with room", storeMemory{1024 * mib, 1024 * mib, 0}, 4096 * mib, (256 + 512) * mib},
		{"a tight control group", storeMemory{1024 * mib, 1024 * mib, 0}, 1600 * mib, (1500 - 1024) * mib},
		{"one with no room", storeMemory{1024 * mib, 1024 * mib, 0}, 1024 * mib, programBytes + heapLeast},
		{"no budget", storeMemory{}, 0, 512 * mib},
	} {
		if got := tt.heapLimit(tt.group) + programBytes; got != tt.want {
			t.Errorf("%s: %d MiB, want %d", tt.name, got/mib, tt.want/mib)
		}
	}
}

// What docs/guides/operating.md says that a node needs is enough for the tier that was configured;
// with less it is smaller.
func TestFitMemory(t *testing.T) {
	for _, tt := range []struct{ configured, group, want unit.Bytes }{
		{256 * unit.MiB, 0, 256 * unit.MiB}, {256 * unit.MiB, 832 * unit.MiB, 256 * unit.MiB}, {4 * unit.GiB, 5632 * unit.MiB, 4 * unit.GiB},
		{256 * unit.MiB, 500 * unit.MiB, 200 * unit.MiB}, {0, 500 * unit.MiB, 200 * unit.MiB}, {64 * unit.MiB, 10 * unit.MiB, 8 * unit.MiB},
	} {
		cfg := store.Config{Memory: store.MemoryConfig{Bytes: tt.configured}}
		if got := fitMemory(cfg, int64(tt.group), slog.New(slog.DiscardHandler)).Memory.Bytes; got != tt.want {
			t.Errorf("%v in a group of %v: %v, want %v", tt.configured, tt.group, got, tt.want)
		}
	}
}

func TestFollowBudget(t *testing.T) {
	before := debug.SetMemoryLimit(-1)
	t.Cleanup(func() { debug.SetMemoryLimit(before) })
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	now := func() storeMemory { return storeMemory{budget: 1 << 30, outside: 1 << 29} }

	t.Setenv("GOMEMLIMIT", "3GiB")
	if err := followBudget(ended, now); err != nil || debug.SetMemoryLimit(-1) != before {
		t.Errorf("the operator's limit was changed: %v", err)
	}
	t.Setenv("GOMEMLIMIT", "")
	if err := followBudget(ended, now); err != nil || debug.SetMemoryLimit(-1) != now().heapLimit(machine.GroupLimit()) {
		t.Errorf("limit %d, want %d: %v", debug.SetMemoryLimit(-1), now().heapLimit(machine.GroupLimit()), err)
	}
}
