package store

import (
	"fmt"
	"math/bits"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/dgraph-io/ristretto/v2"
)

// headCache keeps the decoded heads of objects on disk in memory. With a cached head, a disk hit reads
// only the body, which the kernel can send directly. Ristretto decides which heads stay. A head is
// valid only while the index points to the record that it was read from, so code that replaces,
// freshens or removes an object need not invalidate it.
//
// A head is charged to the memory tier from before it is passed to ristretto until ristretto drops it,
// because ristretto's own accounting omits the entries in its queue.
type headCache struct {
	// mu is read-locked while cache is in use: ristretto panics if it is used during Close.
	mu         sync.RWMutex
	cache      *ristretto.Cache[uint64, *cachedHead] // keyed by fingerprint; nil disables caching
	maxBytes   int64                                 // limit for the cached heads
	fixedBytes int64                                 // ristretto's own memory
	bytes      atomic.Int64
	hits       atomic.Int64 // hits that did not read the head from disk
	// reserveMemory charges bytes to the memory tier, and releaseMemory releases them.
	reserveMemory func(int64) bool
	releaseMemory func(int64)
}

// cachedHead is the decoded head of an object on disk.
type cachedHead struct {
	volume       *volume
	indexWord    slotWord
	decodedHead  *objectHead
	value        any
	unsalted     Hash          // see Config.Unsalted
	callerState  atomic.Uint64 // see Stored.Seen
	chargedBytes atomic.Int64  // bytes charged to the memory tier
	hits         atomic.Uint32
}

const (
	// headCacheDivisor limits cached heads to 1/8 of the memory tier.
	headCacheDivisor = 8
	// headChargeMax limits the size of one cached head. Ristretto evicts for a new entry before it
	// decides whether to admit it, so a large head could displace many small ones.
	headChargeMax = 32 << 10
	// typicalHeadBytes is used to estimate the number of entries. Ristretto's frequency estimates are
	// accurate with ten counters per entry.
	typicalHeadBytes = 2 << 10
	countersPerHead  = 10
	headBufferItems  = 16 // accesses that ristretto counts in one batch
	// headOverhead covers both structs and the entries in ristretto's two maps.
	headOverhead = int64(unsafe.Sizeof(cachedHead{})+unsafe.Sizeof(objectHead{})) + 160
)

// resize replaces the cache with an empty one, sized for a memory tier of budget bytes. The dropped
// heads are read again on demand.
func (x *headCache) resize(budget int64) error {
	maxBytes := budget / headCacheDivisor
	counters := max(maxBytes/typicalHeadBytes, 100) * countersPerHead
	cache, err := ristretto.NewCache(&ristretto.Config[uint64, *cachedHead]{
		NumCounters: counters, MaxCost: maxBytes, BufferItems: headBufferItems,
		IgnoreInternalCost: true, OnExit: x.uncharge, TtlTickerDurationInSec: 1 << 20, // nothing has a TTL
	})
	if err != nil {
		return fmt.Errorf("disk: create the header cache: %w", err)
	}
	// Ristretto needs up to 4 bytes per counter, plus its queue.
	fixed := int64(4)<<bits.Len64(uint64(counters)) + 32<<10*8
	x.mu.Lock()
	old, oldFixed := x.cache, x.fixedBytes
	x.cache, x.maxBytes, x.fixedBytes = cache, maxBytes, fixed
	x.mu.Unlock()
	old.Close()
	x.releaseMemory(oldFixed - fixed)
	return nil
}

// close drops all heads.
func (x *headCache) close() {
	x.mu.Lock()
	old := x.cache
	x.cache = nil
	x.mu.Unlock()
	old.Close()
}

// get returns the head of the object under key, or nil.
func (x *headCache) get(key Key) *cachedHead {
	x.mu.RLock()
	defer x.mu.RUnlock()
	head, ok := x.cache.Get(fingerprintOf(key.Hash))
	if !ok || head.decodedHead.hash != key.Hash || head.decodedHead.key != key.Text {
		return nil
	}
	return head
}

// add offers a head to ristretto, which admits or rejects it asynchronously.
func (x *headCache) add(head *cachedHead, prepared int64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	h := head.decodedHead
	charge := headOverhead + int64(len(h.key)+len(h.meta.Header)+8*len(h.meta.Groups)+4*len(h.checksums)) + max(prepared, 0)
	if x.cache == nil || charge > headChargeMax || x.bytes.Load()+charge > x.maxBytes+x.maxBytes/8 || !x.reserveMemory(charge) {
		return
	}
	x.bytes.Add(charge)
	head.chargedBytes.Store(charge)
	if !x.cache.Set(fingerprintOf(h.hash), head, charge) {
		x.uncharge(head)
	}
}

// uncharge releases a head's charge to the memory tier. Ristretto calls it, sometimes with nil.
func (x *headCache) uncharge(head *cachedHead) {
	if head == nil {
		return
	}
	charge := head.chargedBytes.Swap(0)
	x.bytes.Add(-charge)
	x.releaseMemory(charge)
}

// remove drops the head of an object.
func (x *headCache) remove(hash Hash) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	x.cache.Del(fingerprintOf(hash))
}

// lookupHead returns the cached head of the object under key, or nil. It checks the index first,
// because a lookup in ristretto costs more and would count misses and passed requests as demand.
func (d *Disk) lookupHead(key Key) *cachedHead {
	for _, v := range d.volumes {
		if v.index.get(fingerprintOf(key.Hash)) != 0 {
			return d.headCache.get(key)
		}
	}
	return nil
}

// openHead opens the object of a cached head, if the index still points to its record. It neither reads
// from the disk nor waits for it.
func (d *Disk) openHead(head *cachedHead) (Stored, bool) {
	v, fingerprint := head.volume, fingerprintOf(head.decodedHead.hash)
	if d.closed.Load() || v.health.readsFailing() { // then a read of the head must test for recovery
		return Stored{}, false
	}
	if word := v.index.touch(fingerprint); word == 0 || word.pos() != head.indexWord.pos() {
		d.headCache.remove(head.decodedHead.hash)
		return Stored{}, false
	}
	seg := v.segments.at(head.indexWord.pos())
	if seg == nil {
		d.headCache.remove(head.decodedHead.hash)
		return Stored{}, false
	}
	body, err := v.openBody(seg, head.indexWord, head.decodedHead)
	if err != nil {
		d.headCache.remove(head.decodedHead.hash)
		return Stored{}, false
	}
	d.headCache.hits.Add(1)
	d.countHit(head)
	return Stored{meta: &head.decodedHead.meta, value: head.value, callerState: &head.callerState, tier: tierDisk, src: body}, true
}

// cacheHead offers the head of an opened object to the head cache.
func (d *Disk) cacheHead(s *Stored) {
	if b, ok := s.src.(*diskBody); ok && b.head != nil {
		d.headCache.add(b.head, b.preparedBytes)
	}
}
