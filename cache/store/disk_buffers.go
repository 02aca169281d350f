package store

// disk_buffers.go divides the write buffers among origins, so that a slow one cannot keep all large files
// off the disk.

import (
	"sync"

	"edgecdn/internal/share"
)

// writeBuffers records the bytes in the buffers of open Writers, by Meta.Origin.
type writeBuffers struct {
	mu      sync.Mutex
	ledger  share.Ledger[int]
	shares  share.Stats
	refused int64
}

// bufferHolder returns the holder for a Meta.Origin. A ledger would not count the group 0.
func bufferHolder(origin uint16) share.Holder[int] { return share.Holder[int]{Group: int(origin) + 1} }

// take reports whether an origin gets more bytes. One origin gets up to originMax, and all together an eighth more.
func (b *writeBuffers) take(origin uint16, bytes, originMax int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	h := bufferHolder(origin)
	verdict := b.ledger.Check(h, bytes, share.LimitFor(originMax))
	if verdict != share.Allowed {
		b.refused++
		b.shares.CountRefusal(verdict, "")
		return false
	}
	b.ledger.Take(h, bytes)
	return true
}

func (b *writeBuffers) release(origin uint16, bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ledger.Release(bufferHolder(origin), bytes)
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
