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
type heads struct {
	// mu is held for reading by who uses cache: ristretto panics when it is used while it
	// is closed.
	mu    sync.RWMutex
	cache *ristretto.Cache[uint64, *diskHead] // by fingerprint; nil: no heads are kept
	most  int64                               // bytes of heads
	fixed int64                               // bytes of ristretto itself
	bytes atomic.Int64
	used  atomic.Int64 // hits that needed no reading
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
	headsShare = 8
	// oneHeadMax bounds one head. Ristretto evicts for a newcomer before it knows whether it
	// takes it, so that a large one could cost many small ones.
	oneHeadMax = 32 << 10
	// headUsual is what a head takes, about. Ristretto's frequencies are good where it has ten
	// counters for each entry.
	headUsual       = 2 << 10
	headCounters    = 10
	headBufferItems = 16 // requests that are counted together
	// headOverhead: both structs, and places in ristretto's two maps.
	headOverhead = int64(unsafe.Sizeof(diskHead{})+unsafe.Sizeof(objectHead{})) + 160
)

// resize makes room for heads in a memory tier of so many bytes. Those that there are go:
// they are read again when they are asked for.
func (x *heads) resize(budget int64) error {
	most := budget / headsShare
	counters := max(most/headUsual, 100) * headCounters
	cache, err := ristretto.NewCache(&ristretto.Config[uint64, *diskHead]{
		NumCounters: counters, MaxCost: most, BufferItems: headBufferItems,
		IgnoreInternalCost: true, OnExit: x.gone, TtlTickerDurationInSec: 1 << 20, // nothing has a TTL
	})
	if err != nil {
		return fmt.Errorf("disk: create the header cache: %w", err)
	}
	// Up to 4 bytes a counter, and its queue.
	fixed := int64(4)<<bits.Len64(uint64(counters)) + 32<<10*8
	x.mu.Lock()
	old, oldFixed := x.cache, x.fixed
	x.cache, x.most, x.fixed = cache, most, fixed
	x.mu.Unlock()
	old.Close()
	x.free(oldFixed - fixed)
	return nil
}

// close forgets all heads.
func (x *heads) close() {
	x.mu.Lock()
	old := x.cache
	x.cache = nil
	x.mu.Unlock()
	old.Close()
}

// get returns the head of the object under key, or nil.
func (x *heads) get(key Key) *diskHead {
	x.mu.RLock()
	defer x.mu.RUnlock()
	head, ok := x.cache.Get(printOf(key.Hash))
	if !ok || head.h.hash != key.Hash || head.h.key != key.Text {
		return nil
	}
	return head
}

// keep offers a head to ristretto, which takes it when it gets to it, or not.
func (x *heads) keep(head *diskHead, prepared int64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	h := head.h
	charge := headOverhead + int64(len(h.key)+len(h.meta.Header)+8*len(h.meta.Groups)+4*len(h.sums)) + max(prepared, 0)
	if x.cache == nil || charge > oneHeadMax || x.bytes.Load()+charge > x.most+x.most/8 || !x.reserve(charge) {
		return
	}
	x.bytes.Add(charge)
	head.charge.Store(charge)
	if !x.cache.Set(printOf(h.hash), head, charge) {
		x.gone(head)
	}
}

// gone gives back what a head was charged. Ristretto calls it, at times with nil.
func (x *heads) gone(head *diskHead) {
	if head == nil {
		return
	}
	charge := head.charge.Swap(0)
	x.bytes.Add(-charge)
	x.free(charge)
}

// forget drops the head of an object.
func (x *heads) forget(hash Hash) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	x.cache.Del(printOf(hash))
}

// headOf returns the head of the object under key, or nil. It looks in the index first, because a
// lookup in ristretto costs more and would count misses and pass-through as demand.
func (d *Disk) headOf(key Key) *diskHead {
	for _, v := range d.volumes {
		if v.index.get(printOf(key.Hash)) != 0 {
			return d.heads.get(key)
		}
	}
	return nil
}

// openHead returns a Stored of what a head is of, if that is still what the index has.
// It reads nothing from the disk and waits for none.
func (d *Disk) openHead(head *diskHead) (Stored, bool) {
	v, print := head.v, printOf(head.h.hash)
	if d.closed.Load() || !v.health.readable() {
		return Stored{}, false
	}
	if word := v.index.touch(print); word == 0 || word.pos() != head.word.pos() {
		d.heads.forget(head.h.hash)
		return Stored{}, false
	}
	seg := v.segmentAt(head.word.pos())
	if seg == nil {
		d.heads.forget(head.h.hash)
		return Stored{}, false
	}
	body, err := v.body(seg, head.word, head.h)
	if err != nil {
		d.heads.forget(head.h.hash)
		return Stored{}, false
	}
	d.heads.used.Add(1)
	return Stored{meta: &head.h.meta, value: head.value, seen: &head.seen, tier: tierDisk, src: body}, true
}

// remember keeps the head of an object that was opened.
func (d *Disk) remember(s *Stored) {
	if b, ok := s.src.(*diskBody); ok && b.head != nil {
		d.heads.keep(b.head, b.prepared)
	}
}
