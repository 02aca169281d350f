package access

// buckets.go implements per-client rate limits in a fixed-size table. Nothing is ever evicted, so a
// client cannot reset its own bucket by flooding the table.

import (
	"encoding/binary"
	"hash/maphash"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Each key maps to one cell in each of bucketRows rows of bucketCells cells. The table takes 2 MiB.
	bucketRows, bucketCells = 4, 1 << 16
	bucketLocks             = 64
)

// Buckets holds token buckets for any number of keys in fixed memory, like a count-min sketch. A
// randomly seeded hash maps each key to one cell per row, and a cell stores the time at which its
// bucket is full again. Keys that share a cell advance it for each other, but a key uses the lowest of
// its cells. It is therefore limited wrongly only if it shares all its cells with keys that are being
// limited. With 1,000 such keys, that affects fewer than one key in ten million; with 65,536, one in
// six.
//
// Buckets is safe for concurrent use.
type Buckets struct {
	seed  maphash.Seed
	start time.Time
	locks [bucketLocks]sync.Mutex // sharded by key, so that a key's updates are serialised
	rows  [bucketRows][bucketCells]atomic.Int64
}

// NewBuckets returns a table in which every bucket is full.
func NewBuckets() *Buckets { return &Buckets{seed: maphash.MakeSeed(), start: time.Now()} }

// Take takes a token from the bucket for a rule and a client. The bucket gains a token every interval
// and holds at most burst tokens. If it is empty, Take takes nothing and returns the time until the
// next token. It does not allocate.
func (b *Buckets) Take(rule uint64, client netip.Prefix, interval time.Duration, burst int) (wait time.Duration) {
	var key [25]byte
	address := client.Addr().As16()
	copy(key[:], address[:])
	key[16] = byte(client.Bits())
	binary.LittleEndian.PutUint64(key[17:], rule)
	hash := maphash.Bytes(b.seed, key[:])
	lock := &b.locks[hash%bucketLocks]
	lock.Lock()
	defer lock.Unlock()
	now := int64(time.Since(b.start))
	var cells [bucketRows]*atomic.Int64
	lowest := int64(1<<63 - 1)
	for i := range cells {
		cells[i] = &b.rows[i][hash>>(16*i)%bucketCells]
		lowest = min(lowest, cells[i].Load())
	}
	full := max(lowest, now) + int64(interval)
	if over := full - now - int64(burst)*int64(interval); over > 0 {
		return time.Duration(over)
	}
	for _, cell := range cells {
		storeMax(cell, full)
	}
	return 0
}

// storeMax atomically sets cell to the greater of its value and to.
func storeMax(cell *atomic.Int64, to int64) {
	for {
		was := cell.Load()
		if was >= to || cell.CompareAndSwap(was, to) {
			return
		}
	}
}
