package store

import (
	"sync"
	"sync/atomic"
)

// The index maps keys to objects. Readers take no lock: they search a table of atomic pointers by
// linear probing. If a key is replaced during a search, they find either the old or the new object.
// Writers lock the shard.
const (
	shardCount   = 256
	tableSlots   = 8  // initial size of a shard's table; a power of two
	clockStep    = 16 // requests to one shard per update of the clock
	sampleSlots  = 16 // accesses that a shard buffers for Memory.Run
	tagEmpty     = 0  // ends a probe
	tagRemoved   = 1  // a tombstone; the probe continues
	tagsReserved = 2
)

type index struct {
	shards [shardCount]shard
}

type shard struct {
	table         atomic.Pointer[table]
	mu            sync.Mutex // held by writers
	occupiedSlots int        // slots that are not empty
	liveSlots     int        // slots with an object
	// Padding keeps the counters that lookups write off the cache line that they all read.
	_ [32]byte

	requests    atomic.Uint64 // hits and fills; drives the clock
	fills       atomic.Uint64
	misses      atomic.Uint64
	sampleCount atomic.Uint32
	// samples is a ring of the latest accesses, for Memory.Run. Unread entries may be overwritten.
	samples [sampleSlots]atomic.Uint64
}

// A table is an array of slots whose length is a power of two.
type table struct{ slots []indexSlot }

type indexSlot struct {
	tag    atomic.Uint32
	object atomic.Pointer[object]
}

func newTable(slots int) *table { return &table{make([]indexSlot, slots)} }

func newIndex() *index {
	x := &index{}
	for i := range x.shards {
		x.shards[i].table.Store(newTable(tableSlots))
		// Stagger the shards, so that the clock advances evenly.
		x.shards[i].requests.Store(clockOffset(i))
	}
	return x
}

// clockOffset returns the initial value of a shard's request counter.
func clockOffset(shard int) uint64 { return uint64(shard % clockStep) }

func (x *index) shard(h Hash) *shard { return &x.shards[h.Lo%shardCount] }

func tagOf(h Hash) uint32 { return max(uint32(h.Hi>>32), tagsReserved) }

func (t *table) firstProbeIndex(h Hash) int { return int(h.Lo>>8) & (len(t.slots) - 1) }
func (t *table) next(i int) int             { return (i + 1) & (len(t.slots) - 1) }

// find returns the object under key and the index of its slot, or nil and -1.
func (t *table) find(key Key) (*object, int) {
	tag := tagOf(key.Hash)
	for i := t.firstProbeIndex(key.Hash); ; i = t.next(i) {
		switch t.slots[i].tag.Load() {
		case tagEmpty:
			return nil, -1
		case tag:
			if o := t.slots[i].object.Load(); o != nil && o.hasKey(key) {
				return o, i
			}
		}
	}
}

// find returns the object under key, or nil.
func (x *index) find(key Key) *object {
	o, _ := x.shard(key.Hash).table.Load().find(key)
	return o
}

// acquire returns the object under key, and a Stored that holds a new reference to it. The object is
// nil if the key is missing.
func (x *index) acquire(key Key) (*object, Stored) {
	for {
		o := x.find(key)
		if o == nil {
			return nil, Stored{}
		}
		// Load the record before taking the reference, so that its cache miss overlaps with the key's.
		// The atomic operation waits for all earlier loads.
		r := o.record.Load()
		stored := r.asStored()
		if o.acquire() {
			stored.src = o
			return o, stored
		}
		// The object was released after find returned it, so it is already unlinked. Search again for a
		// replacement.
	}
}

// put publishes o under its key and returns the object that it replaces, or nil.
func (x *index) put(o *object) *object {
	s := x.shard(o.hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.table.Load()
	if old, i := t.find(o.key()); old != nil {
		t.slots[i].object.Store(o)
		return old
	}
	if (s.occupiedSlots+1)*4 > len(t.slots)*3 {
		t = s.rebuild(t)
	}
	t.insert(o)
	s.occupiedSlots++
	s.liveSlots++
	return nil
}

// insert puts o into the first empty slot of its probe sequence.
func (t *table) insert(o *object) {
	i := t.firstProbeIndex(o.hash)
	for t.slots[i].tag.Load() != tagEmpty {
		i = t.next(i)
	}
	t.slots[i].object.Store(o) // before the tag, which readers load first
	t.slots[i].tag.Store(tagOf(o.hash))
}

// rebuild replaces the shard's table with one that has no tombstones and is at most half full.
func (s *shard) rebuild(old *table) *table {
	slots := tableSlots
	for slots < 2*(s.liveSlots+1) {
		slots *= 2
	}
	t := newTable(slots)
	for i := range old.slots {
		if o := old.slots[i].object.Load(); o != nil {
			t.insert(o)
		}
	}
	s.occupiedSlots = s.liveSlots
	s.table.Store(t)
	return t
}

// freshen replaces o's record old with r. It returns false if o was unlinked or its record has changed.
func (x *index) freshen(o *object, old, r *record) bool {
	s := x.shard(o.hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	if current, _ := s.table.Load().find(o.key()); current != o {
		return false
	}
	return o.record.CompareAndSwap(old, r)
}

// remove unlinks the object under key and returns it, or nil.
func (x *index) remove(key Key) *object {
	s := x.shard(key.Hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.table.Load()
	o, i := t.find(key)
	if o != nil {
		s.unlink(t, i)
	}
	return o
}

// unlink removes o from the index, and reports whether it was still there.
func (x *index) unlink(o *object) bool {
	s := x.shard(o.hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.table.Load()
	if current, i := t.find(o.key()); current == o {
		s.unlink(t, i)
		return true
	}
	return false
}

func (s *shard) unlink(t *table, i int) {
	t.slots[i].tag.Store(tagRemoved)
	t.slots[i].object.Store(nil)
	s.liveSlots--
}

// each calls do for every object. It may miss objects that are added or removed meanwhile.
func (x *index) each(do func(*object)) {
	for i := range x.shards {
		t := x.shards[i].table.Load()
		for j := range t.slots {
			if o := t.slots[j].object.Load(); o != nil {
				do(o)
			}
		}
	}
}

// count returns the number of objects.
func (x *index) count() (n int64) {
	for i := range x.shards {
		s := &x.shards[i]
		s.mu.Lock()
		n += int64(s.liveSlots)
		s.mu.Unlock()
	}
	return n
}
