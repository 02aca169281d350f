package purged

// generations.go is the table of what was purged: hash of a name -> the highest
// order of a purge of it. Readers take no lock and wait for nobody; writers
// exclude each other.
//
// A purge first leaves its order in the table and then moves the counter. So who
// reads the counter and then the table finds in it every purge up to that order,
// and a hit whose record was looked up at that order need not look again.

import (
	"math/bits"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/cache/store"
)

const (
	// generationsMax bounds what operators' purges name and the sweep has not passed.
	generationsMax = 1 << 18
	// slotsMin of a table; a power of two.
	slotsMin = 1 << 8
	// roomWait is how long a purge waits for the sweep to make room.
	roomWait = 5 * time.Second
	// forgotten marks a record that a hard purge has matched.
	hardPurged = 1<<64 - 1
)

// generations is the table and what belongs to it.
type generations struct {
	// What hits read, in one line or two of the processor's cache.
	order   atomic.Uint64 // of the last purge or invalidation
	fence   atomic.Uint64 // what was fetched before this order is not used for now; 0: all is
	invalid invalidations

	passed atomic.Uint64 // at which the last pass of the sweep that has ended began
	swept  atomic.Uint64 // all up to it are; their entries have gone
	table  atomic.Pointer[generationTable]
	all    generation    // of everything
	newest atomic.Uint64 // order in table

	mu       sync.Mutex // of writers
	counters counters
	room     chan struct{} // closed and replaced when entries have gone
	sweep    chan struct{} // there is something to sweep
	stats    *Stats
}

// A generation is the newest purges of one name. It is written in the order soft's
// instant, orders, key, and read in the opposite one.
type generation struct {
	key, hard, soft atomic.Uint64
	since           atomic.Int64 // instant of soft
}

// raise notes a purge.
func (g *generation) raise(m *mark, order uint64) {
	if !m.soft {
		g.hard.Store(max(g.hard.Load(), order))
		return
	}
	if order > g.soft.Load() {
		g.since.Store(m.since)
		g.soft.Store(order)
	}
}

func (g *generation) newest() uint64 { return max(g.hard.Load(), g.soft.Load()) }

// generationTable is open addressing with linear probing, at most half full. Its filter
// has all names that are in it.
type generationTable struct {
	filter nameFilter
	slots  []generation
	used   int // the writer's
}

func newGenerationTable(entries int) *generationTable {
	slots := max(slotsMin, 1<<bits.Len(uint(2*entries-1)))
	return &generationTable{filter: make(nameFilter, slots/filterSlots), slots: make([]generation, slots)}
}

// nameFilter is a Bloom filter with all bits of a name in one word (Putze, Sanders,
// Singler, "Cache-, Hash- and Space-Efficient Bloom Filters", 2007). Nearly all names that
// a hit looks up were not purged, and it says so without a look at the table, which is
// thirty times as large.
type nameFilter []atomic.Uint64

// filterSlots of the table share a word of the filter: 16 bits for each name and more.
const filterSlots = 8

// at returns the word of a name, and its bits there.
func (f nameFilter) at(hash uint64) (word *atomic.Uint64, bits uint64) {
	return &f[hash>>32&uint64(len(f)-1)], 1<<(hash&63) | 1<<(hash>>6&63) | 1<<(hash>>12&63) | 1<<(hash>>18&63)
}

func (f nameFilter) add(hash uint64) {
	word, bits := f.at(hash)
	word.Or(bits)
}

// mayHave is false for names that were not added, but for one in a hundred or so.
func (f nameFilter) mayHave(hash uint64) bool {
	word, bits := f.at(hash)
	return word.Load()&bits == bits
}

// find returns the generation of a hash, or nil.
func (t *generationTable) find(hash uint64) *generation {
	if !t.filter.mayHave(hash) {
		return nil
	}
	for i := hash; ; i++ {
		g := &t.slots[i&uint64(len(t.slots)-1)]
		switch g.key.Load() {
		case hash:
			return g
		case 0:
			return nil
		}
	}
}

// place returns the generation of a hash that is not there; the caller fills it in
// and sets key.
func (t *generationTable) place(hash uint64) *generation {
	t.filter.add(hash)
	t.used++
	for i := hash; ; i++ {
		if g := &t.slots[i&uint64(len(t.slots)-1)]; g.key.Load() == 0 {
			return g
		}
	}
}

func (g *generations) init(stats *Stats) {
	g.stats = stats
	g.table.Store(newGenerationTable(0))
	g.room, g.sweep = make(chan struct{}), make(chan struct{}, 1)
}

func (g *generations) begin(order uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.order.Store(max(g.order.Load(), order))
}

// apply gives marks the next order.
func (g *generations) apply(marks []mark) (uint64, error) {
	deadline := time.Now().Add(roomWait)
	g.mu.Lock()
	defer g.mu.Unlock()
	for !g.fits(len(marks)) {
		g.stats.PurgesFull.Add(1)
		room := g.room
		g.mu.Unlock()
		signal(g.sweep)
		timer := time.NewTimer(time.Until(deadline))
		select {
		case <-room:
		case <-timer.C:
		}
		timer.Stop()
		g.mu.Lock()
		if !g.fits(len(marks)) && !time.Now().Before(deadline) {
			return 0, ErrFull
		}
	}
	order := g.order.Load() + 1
	g.write(order, marks)
	g.order.Store(order) // from here on it holds
	signal(g.sweep)
	return order, nil
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// fits says whether there is room for n more entries; called with mu held.
func (g *generations) fits(n int) bool {
	used := g.table.Load().used
	return used+n <= generationsMax || used == 0
}

// replay notes purges of an earlier start.
func (g *generations) replay(order uint64, marks []mark) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.write(order, marks)
	g.order.Store(max(g.order.Load(), order))
	signal(g.sweep)
}

// write leaves an order in the table; called with mu held.
func (g *generations) write(order uint64, marks []mark) {
	g.counters.begin(order)
	t := g.table.Load()
	if 2*(t.used+len(marks)) > len(t.slots) {
		t = g.rebuild(len(marks))
	}
	for i := range marks {
		m := &marks[i]
		if m.kind == Everything {
			g.all.raise(m, order)
			continue
		}
		hash := max(m.hash, 1)
		if at := t.find(hash); at != nil {
			at.raise(m, order)
		} else {
			at = t.place(hash)
			at.raise(m, order)
			at.key.Store(hash)
		}
		g.newest.Store(max(g.newest.Load(), order))
	}
	g.stats.PurgeEntries.Store(int64(t.used))
}

// rebuild makes a table of what is not swept, with room for more; called with mu
// held.
func (g *generations) rebuild(more int) *generationTable {
	old, swept := g.table.Load(), g.swept.Load()
	kept := 0
	for i := range old.slots {
		if old.slots[i].newest() > swept {
			kept++
		}
	}
	t := newGenerationTable(max(kept+more, kept*3/2))
	for i := range old.slots {
		from := &old.slots[i]
		if from.newest() <= swept {
			continue
		}
		to := t.place(from.key.Load())
		to.hard.Store(from.hard.Load())
		to.since.Store(from.since.Load())
		to.soft.Store(from.soft.Load())
		to.key.Store(from.key.Load())
	}
	g.table.Store(t)
	g.stats.PurgeEntries.Store(int64(t.used))
	return t
}

// A match is what the table says of a record: the highest orders above the one that
// was asked for, and the instant from which a soft purge makes it stale.
type match struct {
	hard, soft uint64
	since      int64
	fenced     bool // and the fence keeps it from being used
}

func (m *match) add(g *generation, above uint64) {
	if hard := g.hard.Load(); hard > above {
		m.hard = max(m.hard, hard)
	}
	if soft := g.soft.Load(); soft > above {
		since := g.since.Load()
		if m.soft == 0 || since < m.since {
			m.since = since
		}
		m.soft = max(m.soft, soft)
	}
}

// match returns what purges above an order say of what has these hashes.
func (g *generations) match(meta *store.Meta, above uint64) (m match) {
	m.fenced = meta.Order < g.fence.Load()
	if g.all.newest() > above {
		m.add(&g.all, above)
	}
	if g.newest.Load() > above {
		t := g.table.Load()
		m.look(t, meta.URL, above)
		m.look(t, meta.Host, above)
		for _, hash := range meta.Groups {
			m.look(t, hash, above)
		}
	}
	if g.invalid.newest.Load() > above {
		m.hard = max(m.hard, g.invalid.match(meta, above))
	}
	return m
}

func (m *match) look(t *generationTable, hash, above uint64) {
	if g := t.find(max(hash, 1)); g != nil {
		m.add(g, above)
	}
}

// admits says whether a stored response may still be used, stale or not. What it finds
// is noted in seen, the order up to which purges have been looked up, or forgotten, and
// counted where p is in memory.
func (g *generations) admits(meta *store.Meta, p *policy.Response, seen *atomic.Uint64, inMemory bool) bool {
	return g.note(g.lookUp(meta, seen), p, seen, inMemory)
}

// Pending is what purges up to an order say of a stored response.
type Pending struct {
	match
	order   uint64
	checked uint64 // what seen was
	newer   bool   // there are purges that it had not been looked up for
}

// lookUp and note are admits in two steps. A hit looks up as soon as it has found a response,
// so that memory is asked for its names together with its header.
func (g *generations) lookUp(meta *store.Meta, seen *atomic.Uint64) Pending {
	f := Pending{order: g.order.Load(), checked: seen.Load()}
	if above := max(f.checked, meta.Order); above < f.order { // checked is 0 before the first look
		f.newer, f.match = true, g.match(meta, above)
	}
	return f
}

func (g *generations) note(m Pending, p *policy.Response, seen *atomic.Uint64, inMemory bool) bool {
	order, checked := m.order, m.checked
	if !m.newer {
		if checked == hardPurged {
			g.stats.PurgedFound.Add(1)
		}
		return checked != hardPurged
	}
	if m.hard == 0 && m.fenced {
		g.stats.FencedFound.Add(1)
		return false // and nothing is noted: it may be used when the fence is lifted
	}
	if m.hard != 0 {
		if seen.Swap(hardPurged) != hardPurged && inMemory && p.IsResponse() {
			g.counters.add(m.hard, true)
		}
		g.stats.PurgedFound.Add(1)
		return false
	}
	turns := m.soft != 0 && p.StaleAt() > m.since
	if turns {
		p.MarkStale(m.since)
	}
	for checked < order {
		if seen.CompareAndSwap(checked, order) {
			if turns && inMemory && p.IsResponse() {
				g.counters.add(m.soft, true)
			}
			return true
		}
		checked = seen.Load()
	}
	return checked != hardPurged
}

// pending says whether there is anything to sweep.
func (g *generations) pending() bool {
	newest := max(g.all.newest(), g.newest.Load(), g.invalid.newest.Load())
	return newest > g.passed.Load()
}

// crowded says whether the table gets full.
func (g *generations) crowded() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return float64(g.table.Load().used) > crowded*generationsMax
}

// dropSwept drops what is swept.
func (g *generations) dropSwept(order uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if order <= g.swept.Load() {
		return
	}
	g.swept.Store(order)
	g.rebuild(0)
	close(g.room)
	g.room = make(chan struct{})
}
