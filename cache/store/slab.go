package store

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"edgecdn/internal/poison"
)

// Bodies are stored in slots outside the Go heap, so that the garbage collector neither scans nor
// counts them.
//
// A page slot has the address space of its size class, a power of two, but uses only the pages that
// were written. An object of 600 KiB in a slot of 1 MiB costs 600 KiB, and a body of unknown length can
// grow in place. A freed page slot is warm: it keeps its pages for the next body of its class, until
// releaseOneFreeSlot returns them to the kernel. So page slots never fragment.
//
// The kernel releases only whole pages, so page slots never share one, and are charged by the page.
//
// Bodies of at most slabs.smallBodyBytesMax share a span, which is a page slot of spanBytes divided
// into equal slots. Spans can become sparse when object sizes shift; Memory.evictEmptiestSpan then
// evicts the objects of the emptiest one.
//
// slabs.residentBytes is the physical memory in use, including warm slots and holes in spans. It grows
// only by bytes that were first charged to the budget (Memory.reserve).
const (
	spanBytes  = 64 << 10 // a whole number of pages of 4, 16 or 64 KiB
	chunkBytes = 16 << 20 // address space mapped at a time

	pageClasses  = 6  // 32 KiB to 1 MiB
	smallClasses = 35 // 64 B to 16 KiB in four classes per doubling, then a third and half of a span
	spanSlotsMax = spanBytes / 64
)

// slabs owns the memory of bodies.
type slabs struct {
	pageBytes         int          // the kernel's page size
	smallBodyBytesMax int          // larger bodies get a page slot
	dropPages         func([]byte) // returns whole pages to the kernel, which zeroes them

	pageSizeClasses   [pageClasses]pageClass
	smallSizeClasses  [smallClasses]smallClass
	residentBytes     atomic.Int64 // physical bytes in used and warm slots
	freeResidentBytes atomic.Int64 // part of residentBytes in free page slots
	freeSpanBytes     atomic.Int64 // part of residentBytes in the free slots of spans
	liveBlocks        atomic.Int64 // blocks in use or being allocated

	closed atomic.Bool
	mu     sync.Mutex // guards chunks
	chunks [][]byte
}

// A pageSlot is address space for one large body or one span. While it is in use, only its user may
// access its fields. While it is free, class.mu guards them.
type pageSlot struct {
	class         *pageClass
	mem           []byte
	residentBytes int // length of the prefix of mem that may have physical pages
}

type pageClass struct {
	bytes             int
	mu                sync.Mutex
	freeResidentSlots []*pageSlot // free slots that still have pages
	freeUnbackedSlots []*pageSlot // free slots without pages
}

type smallClass struct {
	bytes        int
	mu           sync.Mutex
	partialSpans []*span // spans with free slots, unordered
}

// A span is a page slot divided into equal slots. Its class's mutex guards it.
type span struct {
	class             *smallClass
	slot              *pageSlot
	owners            []*object // indexed by slot; nil if the slot is free
	freeSlots         []uint16
	partialSpansIndex int // index in class.partialSpans, or -1 if the span is full
}

// A block is memory for one body; the zero block holds none.
type block struct {
	mem   []byte
	slot  *pageSlot // set if the block is a whole page slot
	span  *span     // set if the block is a slot in a span
	index uint16
}

func newSlabs(pageBytes int) *slabs {
	// A body that would leave half of its only page empty is better kept in a span.
	s := &slabs{pageBytes: pageBytes, smallBodyBytesMax: min(max(spanBytes/4, pageBytes/2), spanBytes/2), dropPages: dropPages}
	for i := range s.pageSizeClasses {
		s.pageSizeClasses[i].bytes = s.wholePages(32 << 10 << i)
	}
	// The classes have 1024, 896, 768, 640, 512, ... 4, 3 and 2 slots per span.
	s.smallSizeClasses[smallClasses-1].bytes = spanBytes / 2
	s.smallSizeClasses[smallClasses-2].bytes = spanBytes / 3 &^ 7
	i := smallClasses - 3
	for n := 4; n < spanSlotsMax; n *= 2 {
		for quarter := range 4 {
			s.smallSizeClasses[i].bytes = spanBytes / (n + n*quarter/4) &^ 7
			i--
		}
	}
	s.smallSizeClasses[i].bytes = spanBytes / spanSlotsMax
	return s
}

// wholePages rounds n bytes up to a multiple of the page size.
func (s *slabs) wholePages(n int) int { return (n + s.pageBytes - 1) &^ (s.pageBytes - 1) }

// dropPages cannot fail for whole pages of the store's own private mapping. If it did, they would stay
// resident but uncharged until their slot is reused.
func dropPages(pages []byte) { _ = unix.Madvise(pages, unix.MADV_DONTNEED) }

// smallClassFor returns the class for a body of n bytes, at most smallBodyBytesMax.
func (s *slabs) smallClassFor(n int) *smallClass {
	lo, hi := 0, smallClasses-1
	for lo < hi {
		mid := (lo + hi) / 2
		if s.smallSizeClasses[mid].bytes < n {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return &s.smallSizeClasses[lo]
}

// pageClassFor returns the class of page slots for n bytes, at most BodyMax.
func (s *slabs) pageClassFor(n int) *pageClass {
	for i := range s.pageSizeClasses {
		if n <= s.pageSizeClasses[i].bytes {
			return &s.pageSizeClasses[i]
		}
	}
	return &s.pageSizeClasses[pageClasses-1]
}

// take returns a free slot from one of the class's existing spans, if there is one.
func (c *smallClass) take(s *slabs, owner *object) (block, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.partialSpans) == 0 {
		return block{}, false
	}
	sp := c.partialSpans[len(c.partialSpans)-1]
	i := sp.freeSlots[len(sp.freeSlots)-1]
	sp.freeSlots = sp.freeSlots[:len(sp.freeSlots)-1]
	sp.owners[i] = owner
	if len(sp.freeSlots) == 0 {
		c.partialSpans = c.partialSpans[:len(c.partialSpans)-1]
		sp.partialSpansIndex = -1
	}
	s.freeSpanBytes.Add(-int64(c.bytes))
	at := int(i) * c.bytes
	return block{mem: sp.slot.mem[at : at+c.bytes : at+c.bytes], span: sp, index: i}, true
}

// add turns a page slot into a span. All its pages must already be charged.
func (c *smallClass) add(s *slabs, slot *pageSlot) {
	n := spanBytes / c.bytes
	sp := &span{class: c, slot: slot, owners: make([]*object, n), freeSlots: make([]uint16, n)}
	for i := range sp.freeSlots {
		sp.freeSlots[i] = uint16(n - 1 - i)
	}
	s.freeSpanBytes.Add(int64(n * c.bytes))
	c.mu.Lock()
	defer c.mu.Unlock()
	sp.partialSpansIndex = len(c.partialSpans)
	c.partialSpans = append(c.partialSpans, sp)
}

// free frees a slot in a span, and the span itself if it is then empty.
func (c *smallClass) free(s *slabs, b block) {
	sp := b.span
	c.mu.Lock()
	sp.owners[b.index] = nil
	sp.freeSlots = append(sp.freeSlots, b.index)
	s.freeSpanBytes.Add(int64(c.bytes))
	if sp.partialSpansIndex < 0 {
		sp.partialSpansIndex = len(c.partialSpans)
		c.partialSpans = append(c.partialSpans, sp)
	}
	empty := len(sp.freeSlots) == len(sp.owners)
	if empty {
		last := c.partialSpans[len(c.partialSpans)-1]
		c.partialSpans[sp.partialSpansIndex] = last
		last.partialSpansIndex = sp.partialSpansIndex
		c.partialSpans = c.partialSpans[:len(c.partialSpans)-1]
		s.freeSpanBytes.Add(-int64(len(sp.owners) * c.bytes))
	}
	c.mu.Unlock()
	if empty {
		s.freePageSlot(sp.slot)
	}
}

// takeResidentSlot returns a free slot of the class that still has pages, or nil.
func (s *slabs) takeResidentSlot(c *pageClass) *pageSlot {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := len(c.freeResidentSlots)
	if n == 0 {
		return nil
	}
	slot := c.freeResidentSlots[n-1]
	c.freeResidentSlots = c.freeResidentSlots[:n-1]
	s.freeResidentBytes.Add(-int64(slot.residentBytes))
	return slot
}

// takePageSlot returns a free slot of the class, preferably a warm one. If there is none, it maps new
// address space.
func (s *slabs) takePageSlot(c *pageClass) (*pageSlot, error) {
	if slot := s.takeResidentSlot(c); slot != nil {
		return slot, nil
	}
	c.mu.Lock()
	if n := len(c.freeUnbackedSlots); n > 0 {
		slot := c.freeUnbackedSlots[n-1]
		c.freeUnbackedSlots = c.freeUnbackedSlots[:n-1]
		c.mu.Unlock()
		return slot, nil
	}
	c.mu.Unlock()
	return s.grow(c)
}

// grow maps a chunk for the class and returns one of its slots.
func (s *slabs) grow(c *pageClass) (*pageSlot, error) {
	mem, err := unix.Mmap(-1, 0, chunkBytes, unix.PROT_READ|unix.PROT_WRITE,
		unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_NORESERVE)
	if err != nil {
		return nil, fmt.Errorf("memory: map %d bytes for bodies: %w", chunkBytes, err)
	}
	// Huge pages would use memory that is not charged to the budget. The call fails harmlessly on
	// kernels without them.
	_ = unix.Madvise(mem, unix.MADV_NOHUGEPAGE)
	s.mu.Lock()
	s.chunks = append(s.chunks, mem)
	s.mu.Unlock()
	slots := make([]pageSlot, chunkBytes/c.bytes)
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range slots {
		slots[i] = pageSlot{class: c, mem: mem[i*c.bytes : (i+1)*c.bytes : (i+1)*c.bytes]}
		if i > 0 {
			c.freeUnbackedSlots = append(c.freeUnbackedSlots, &slots[i])
		}
	}
	return &slots[0], nil
}

// freePageSlot returns a page slot to its class. It keeps its pages.
func (s *slabs) freePageSlot(slot *pageSlot) {
	c := slot.class
	s.freeResidentBytes.Add(int64(slot.residentBytes))
	c.mu.Lock()
	defer c.mu.Unlock()
	if slot.residentBytes > 0 {
		c.freeResidentSlots = append(c.freeResidentSlots, slot)
	} else {
		c.freeUnbackedSlots = append(c.freeUnbackedSlots, slot)
	}
}

// acquire must be called before a block is allocated, and fails once the slabs are closed. If it
// succeeds, nothing is unmapped until the matching release or free.
func (s *slabs) acquire() bool {
	s.liveBlocks.Add(1)
	if s.closed.Load() {
		s.release()
		return false
	}
	return true
}

func (s *slabs) release() {
	if s.liveBlocks.Add(-1) == 0 && s.closed.Load() {
		s.unmap()
	}
}

// free frees the block of a body and calls release.
func (s *slabs) free(b block) {
	switch {
	case b.span != nil:
		poison.Bytes(b.mem)
		b.span.class.free(s, b)
	case b.slot != nil:
		poison.Bytes(b.slot.mem[:0:b.slot.residentBytes])
		s.freePageSlot(b.slot)
	}
	s.release()
}

// releaseOneFreeSlot returns the pages of one warm slot to the kernel, from the class whose warm slots are largest
// in total. It returns the bytes freed, or 0 if it found no warm slot.
func (s *slabs) releaseOneFreeSlot() int64 {
	if s.freeResidentBytes.Load() == 0 {
		return 0
	}
	fullest := &s.pageSizeClasses[0]
	most := 0
	for i := range s.pageSizeClasses {
		c := &s.pageSizeClasses[i]
		c.mu.Lock()
		bytes := len(c.freeResidentSlots) * c.bytes
		c.mu.Unlock()
		if bytes > most {
			fullest = c
			most = bytes
		}
	}
	slot := s.takeResidentSlot(fullest)
	if slot == nil {
		return 0
	}
	freed := s.shrink(slot, 0)
	s.freePageSlot(slot)
	return freed
}

// shrink returns the slot's pages beyond size to the kernel, if they are enough to justify a system
// call. It returns the bytes freed.
func (s *slabs) shrink(slot *pageSlot, size int) int64 {
	if slot == nil {
		return 0
	}
	end := s.wholePages(size)
	if slot.residentBytes-end <= slot.residentBytes/16 {
		return 0
	}
	freed := int64(slot.residentBytes - end)
	s.dropPages(slot.mem[end:slot.residentBytes])
	slot.residentBytes = end
	s.residentBytes.Add(-freed)
	return freed
}

// emptiestSpanOwners returns the objects in the emptiest span among a few of each class.
func (s *slabs) emptiestSpanOwners() []*object {
	var best []*object
	bestFree := -1 // in 1/1024 of the span
	for i := range s.smallSizeClasses {
		c := &s.smallSizeClasses[i]
		c.mu.Lock()
		for _, sp := range c.partialSpans[:min(len(c.partialSpans), 4)] {
			if free := len(sp.freeSlots) * 1024 / len(sp.owners); free > bestFree {
				best, bestFree = append(best[:0], sp.owners...), free
			}
		}
		c.mu.Unlock()
	}
	return slices.DeleteFunc(best, func(b *object) bool { return b == nil })
}

// close unmaps everything as soon as no block is in use.
func (s *slabs) close() {
	if s.acquire() {
		s.closed.Store(true)
		s.release()
	}
}

func (s *slabs) unmap() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, mem := range s.chunks {
		// Munmap fails only for an invalid mapping, which cannot be handled.
		_ = unix.Munmap(mem)
	}
	s.chunks = nil
	s.residentBytes.Store(0)
}
