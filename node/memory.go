package node

// memory.go divides memory among the store, the Go runtime and new work. It is pure arithmetic;
// memoryguard.go measures and acts.
//
// Stored bodies lie outside the Go heap, but their index and headers are in it. By default the
// collector lets the heap grow to twice its live size, so a store of small objects would take far
// more than its budget. A soft memory limit prevents that.

import (
	"log/slog"

	"edgecdn/cache/store"
	"edgecdn/internal/unit"
)

const (
	// requestReserveBytes is the memory reserved for requests and garbage, even on an idle node.
	requestReserveBytes = 512 << 20
	// programBytes is for the program's code, which the runtime does not count.
	programBytes = 48 << 20
	heapLimitMin = 32 << 20
)

// storeMemory is the store's memory use in bytes.
type storeMemory struct {
	budget         int64 // the memory tier's configured size
	offHeapBytes   int64 // the memory tier's use outside the Go heap
	heapBytes      int64 // the memory tier's use inside the Go heap
	diskIndexBytes int64 // the disk tier's index and filters
}

// memoryUse is one measurement, in bytes.
type memoryUse struct {
	store storeMemory
	limit int64 // of the control group or the machine
	// nonRuntimeBytes is the memory that counts against limit but does not belong to the Go runtime:
	// stored bodies and, in a control group, socket buffers and other processes.
	nonRuntimeBytes    int64
	runtimeBytes       int64 // held by the Go runtime
	uncollectableBytes int64 // the part of runtimeBytes that a collection would not free
}

// plannedMaxBytes is the most memory that the node plans to use. The rest of the limit is for code, the
// page cache, and growth between measurements.
func (m memoryUse) plannedMaxBytes() int64 {
	return m.limit - m.limit/16 - min(programBytes, m.limit/8)
}

// heapLimit returns the Go runtime's soft memory limit. If plannedMaxBytes allows, it is well above
// m.uncollectableBytes, because a lower limit frees nothing and keeps the collector running.
func (m memoryUse) heapLimit() int64 {
	s := m.store
	planned := s.budget + s.budget/4 + s.diskIndexBytes + requestReserveBytes - min(s.offHeapBytes, s.budget) - programBytes
	stored := min(s.heapBytes+s.diskIndexBytes, m.uncollectableBytes)
	busy := m.uncollectableBytes + stored/4 + (m.uncollectableBytes-stored)/2
	return max(min(max(planned, busy), m.plannedMaxBytes()-m.nonRuntimeBytes), heapLimitMin)
}

// headroom returns the memory available for new work, after reserving space for garbage.
func (m memoryUse) headroom() int64 {
	return m.plannedMaxBytes() - m.nonRuntimeBytes - m.uncollectableBytes - m.uncollectableBytes/4
}

// isExhausted reports whether the node is over plannedMaxBytes by so much that neither refusing new
// work nor garbage collection has been enough.
func (m memoryUse) isExhausted() bool {
	return m.nonRuntimeBytes+m.uncollectableBytes > m.plannedMaxBytes() && m.nonRuntimeBytes+m.runtimeBytes > m.plannedMaxBytes()+m.limit/64
}

// fitMemoryTierToCgroup reduces the memory tier if it would leave too little of a control group's limit
// for requests.
func fitMemoryTierToCgroup(cfg store.Config, group int64, log *slog.Logger) store.Config {
	cfg = cfg.WithDefaults()
	if bytesMax := unit.Bytes((group - min(requestReserveBytes, group/2)) / 5 * 4); group > 0 && cfg.Memory.Bytes > bytesMax {
		bytesMax = max(bytesMax, store.MemoryBytesMin)
		log.Warn("the memory cache is smaller than store.memory.bytes because of the cgroup memory limit", "limit", unit.Bytes(group).String(), "bytes", bytesMax.String())
		cfg.Memory.Bytes = bytesMax
	}
	return cfg
}
