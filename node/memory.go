package node

// The Go collector follows the store's budget.
//
// Stored bodies lie outside of the Go heap; what the heap holds is the index,
// headers and keys, which the same budget covers, and the work in hand. Left to
// itself the collector lets the heap grow to twice what is alive, so that a
// store of many small objects would take far more than it was given. So the
// runtime is told what the bodies leave of the memory that docs/guides/operating.md
// states, or of what the process's control group allows. It is a soft limit: near
// it the collector works harder, up to half of the CPU, and never fails an
// allocation.
//
// A GOMEMLIMIT in the environment is the operator's word and stays.

import (
	"context"
	"log/slog"
	"os"
	"runtime/debug"
	"time"

	"edgecdn/cache/store"
	"edgecdn/internal/machine"
	"edgecdn/internal/unit"
)

const (
	// workingBytes is the room for connections, requests and garbage: 10,000
	// connections of HTTP/2 take about half of it.
	workingBytes = 512 << 20
	// programBytes is what the runtime does not count: the program itself.
	programBytes = 48 << 20
	heapLeast    = 32 << 20
	// limitStep spares the runtime, which stops the world for each change.
	limitStep  = 16 << 20
	limitEvery = 5 * time.Second
)

// storeMemory is what the store says of memory, in bytes.
type storeMemory struct {
	budget  int64 // of the memory tier
	outside int64 // of it, outside of the Go heap
	disk    int64 // for the disk tier: index and filters
}

// heapLimit is what the Go runtime may use, where the control group allows so much; 0: any.
func (m storeMemory) heapLimit(group int64) int64 {
	all := m.budget + m.budget/4 + m.disk + workingBytes
	if group > 0 {
		all = min(all, group/16*15) // the kernel has some of it for the process
	}
	return max(all-min(m.outside, m.budget)-programBytes, heapLeast)
}

// fitMemory makes the memory tier smaller than was configured where the control group does
// not allow what it would take with the work in hand.
func fitMemory(cfg store.Config, group int64, log *slog.Logger) store.Config {
	cfg = cfg.WithDefaults()
	if most := unit.Bytes((group - min(workingBytes, group/2)) / 5 * 4); group > 0 && cfg.Memory.Bytes > most {
		most = max(most, store.MemoryBytesMin)
		log.Warn("the memory tier is made smaller than store.memory.bytes: the control group allows the process too little", "limit", unit.Bytes(group).String(), "bytes", most.String())
		cfg.Memory.Bytes = most
	}
	return cfg
}

// followBudget keeps the runtime's memory limit in step until ctx ends.
func followBudget(ctx context.Context, now func() storeMemory) error {
	if os.Getenv("GOMEMLIMIT") != "" {
		return nil
	}
	tick := time.NewTicker(limitEvery)
	defer tick.Stop()
	var set int64
	for {
		if limit := now().heapLimit(machine.GroupLimit()); limit < set-limitStep || limit > set+limitStep {
			debug.SetMemoryLimit(limit)
			set = limit
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}
