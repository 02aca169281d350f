package store

// disk_buffers.go divides the write buffers among hosts, so that one slow origin cannot keep all large files
// off the disk.

import (
	"sync"

	"edgecdn/internal/share"
)

// writeBuffers records the bytes in the buffers of open Writers, by Meta.Host.
type writeBuffers struct {
	mu      sync.Mutex
	ledger  share.Ledger[uint64]
	shares  share.Stats
	refused int64
}

// take reports whether a host gets more bytes. One host gets up to hostMax, and all together an eighth more.
func (b *writeBuffers) take(host uint64, bytes, hostMax int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	h := share.Holder[uint64]{Group: host}
	verdict := b.ledger.Check(h, bytes, share.LimitFor(hostMax))
	if verdict != share.Allowed {
		b.refused++
		b.shares.CountRefusal(verdict, "")
		return false
	}
	b.ledger.Take(h, bytes)
	return true
}

func (b *writeBuffers) release(host uint64, bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ledger.Release(share.Holder[uint64]{Group: host}, bytes)
}

// stats returns a snapshot with only the fields for the buffers.
func (b *writeBuffers) stats() DiskStats {
	b.mu.Lock()
	defer b.mu.Unlock()
	return DiskStats{
		BufferedBytes:    int64(b.ledger.Used()),
		BuffersFull:      b.refused,
		BuffersOverShare: int64(b.shares.Refused.Load()),
		BufferHolders:    b.shares.Holders(),
	}
}
