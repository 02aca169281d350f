package store

import (
	"fmt"
	"math/bits"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/dgraph-io/ristretto/v2"
)

// Decoded headers of objects on disk, in memory: with its head there, a hit on disk reads
// nothing but its body, and that the kernel can send by itself. Ristretto decides which
// heads stay. The index is the truth: a head counts only while the index names the record
// that it was read from, so that whatever replaces, freshens or removes an object makes its
// head worthless without knowing of it.
//
// Heads are charged to the memory tier, from before ristretto gets them until it lets go of
// them: its own account leaves out what waits in its queue.
type headCache struct {
	// mu is held for reading by who uses cache: ristretto panics when it is used while it
	// is closed.
	mu         sync.RWMutex
	cache      *ristretto.Cache[uint64, *diskHead] // by fingerprint; nil: no heads are kept
	maxBytes   int64                               // bytes of heads
	fixedBytes int64                               // bytes of ristretto itself
	bytes      atomic.Int64
	hits       atomic.Int64 // hits that needed no reading
	// reserve asks the memory tier for bytes, free gives them back.
	reserve func(int64) bool
	free    func(int64)
}

// diskHead is the head of an object on disk.
type diskHead struct {
	v      *volume
	word   slotWord
	h      *objectHead
	value  any
	seen   atomic.Uint64 // Stored.Seen
	charge atomic.Int64  // to the memory tier
	hits   atomic.Uint32
}

const (
	// headsShare is the part of the memory tier that heads may take: 1/8.
	headCacheDivisor = 8
	// oneHeadMax bounds one head. Ristretto evicts for a newcomer before it knows whether it
	// takes it, so that a large one could cost many small ones.
	headChargeMax = 32 << 10
	// headUsual is what a head takes, about. Ristretto's frequencies are good where it has ten
	// counters for each entry.
	typicalHeadBytes = 2 << 10
	countersPerHead  = 10
	headBufferItems  = 16 // requests that are counted together
	// headOverhead: both structs, and places in ristretto's two maps.
	headOverhead = int64(unsafe.Sizeof(diskHead{})+unsafe.Sizeof(objectHead{})) + 160
)

// resize makes room for heads in a memory tier of so many bytes. Those that there are go:
// they are read again when they are asked for.
func (x *headCache) resize(budget int64) error {
	maxBytes := budget / headCacheDivisor
	counters := max(maxBytes/typicalHeadBytes, 100) * countersPerHead
	cache, err := ristretto.NewCache(&ristretto.Config[uint64, *diskHead]{
		NumCounters: counters, MaxCost: maxBytes, BufferItems: headBufferItems,
		IgnoreInternalCost: true, OnExit: x.uncharge, TtlTickerDurationInSec: 1 << 20, // nothing has a TTL
	})
	if err != nil {
		return fmt.Errorf("disk: create the header cache: %w", err)
	}
	// Up to 4 bytes a counter, and its queue.
	fixed := int64(4)<<bits.Len64(uint64(counters)) + 32<<10*8
	x.mu.Lock()
	old, oldFixed := x.cache, x.fixedBytes
	x.cache, x.maxBytes, x.fixedBytes = cache, maxBytes, fixed
	x.mu.Unlock()
	old.Close()
	x.free(oldFixed - fixed)
	return nil
}

// close forgets all heads.
func (x *headCache) close() {
	x.mu.Lock()
	old := x.cache
	x.cache = nil
	x.mu.Unlock()
	old.Close()
}

// get returns the head of the object under key, or nil.
func (x *headCache) get(key Key) *diskHead {
	x.mu.RLock()
	defer x.mu.RUnlock()
	head, ok := x.cache.Get(fingerprintOf(key.Hash))
	if !ok || head.h.hash != key.Hash || head.h.key != key.Text {
		return nil
	}
	return head
}

// keep offers a head to ristretto, which takes it when it gets to it, or not.
func (x *headCache) add(head *diskHead, prepared int64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	h := head.h
	charge := headOverhead + int64(len(h.key)+len(h.meta.Header)+8*len(h.meta.Groups)+4*len(h.sums)) + max(prepared, 0)
	if x.cache == nil || charge > headChargeMax || x.bytes.Load()+charge > x.maxBytes+x.maxBytes/8 || !x.reserve(charge) {
		return
	}
	x.bytes.Add(charge)
	head.charge.Store(charge)
	if !x.cache.Set(fingerprintOf(h.hash), head, charge) {
		x.uncharge(head)
	}
}

// gone gives back what a head was charged. Ristretto calls it, at times with nil.
func (x *headCache) uncharge(head *diskHead) {
	if head == nil {
		return
	}
	charge := head.charge.Swap(0)
	x.bytes.Add(-charge)
	x.free(charge)
}

// forget drops the head of an object.
func (x *headCache) remove(hash Hash) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	x.cache.Del(fingerprintOf(hash))
}

// headOf returns the head of the object under key, or nil. It looks in the index first, because a
// lookup in ristretto costs more and would count misses and pass-through as demand.
func (d *Disk) lookupHead(key Key) *diskHead {
	for _, v := range d.volumes {
		if v.index.get(fingerprintOf(key.Hash)) != 0 {
			return d.heads.get(key)
		}
	}
	return nil
}

// openHead returns a Stored of what a head is of, if that is still what the index has.
// It reads nothing from the disk and waits for none.
func (d *Disk) openHead(head *diskHead) (Stored, bool) {
	v, fingerprint := head.v, fingerprintOf(head.h.hash)
	if d.closed.Load() || !v.health.readable() {
		return Stored{}, false
	}
	if word := v.index.touch(fingerprint); word == 0 || word.pos() != head.word.pos() {
		d.heads.remove(head.h.hash)
		return Stored{}, false
	}
	seg := v.segmentAt(head.word.pos())
	if seg == nil {
		d.heads.remove(head.h.hash)
		return Stored{}, false
	}
	body, err := v.openBody(seg, head.word, head.h)
	if err != nil {
		d.heads.remove(head.h.hash)
		return Stored{}, false
	}
	d.heads.hits.Add(1)
	return Stored{meta: &head.h.meta, value: head.value, seen: &head.seen, tier: tierDisk, src: body}, true
}

// remember keeps the head of an object that was opened.
func (d *Disk) cacheHead(s *Stored) {
	if b, ok := s.src.(*diskBody); ok && b.head != nil {
		d.heads.add(b.head, b.preparedBytes)
	}
}
