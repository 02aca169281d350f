package store

import (
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// volume is one directory, with its index and its log of segments. This file appends records to the log
// and writes them to disk.
type volume struct {
	dir              string
	format           format
	configuredBudget atomic.Int64 // in bytes
	budget           atomic.Int64 // the current budget; changes together with capacity, under mu
	capacity         atomic.Int64 // size of a new segment
	tuning           tuning
	log              *slog.Logger
	lock             io.Closer // nil while the directory is unavailable
	id               fileID    // identifies the directory
	index            *diskIndex
	files            openFiles
	bucket           debtBucket
	// unavailable is set until the directory has been opened. It needs no lock: OpenDisk, Claim, Run
	// and Close own it in turn.
	unavailable bool
	stats       volumeStats
	health      health

	mu       sync.Mutex // guards appends and the index changes that they cause
	open     *segment
	queue    []*segment // segments with bytes to write, oldest first
	unsynced []*segment // sealed and written, but not yet synced
	backlog  int64      // bytes appended but not yet written
	removals []removal  // not yet appended to the log
	closed   bool
	sequence uint64

	listMu        sync.RWMutex // guards the set of segments
	segments      map[uint64]*segment
	segmentsByAge []*segment // oldest first
	lastID        uint64
	charged       int64 // total charge of all segment files
	pendingDelete int64 // part of charged in evicted segments that are not yet unlinked
	notUnlinked   []*segment

	startupSurvivors  survivors  // the list read at startup, without its positions
	saveMu            sync.Mutex // held while the list of survivors is written; taken before mu
	survivorsFormat   format     // see setSurvivorsFormat
	sweptOrder        uint64     // no purge up to this order matches an object in the index
	survivorsOutdated bool       // owned by the writer: an abandoned segment may have lost removals or replacements
	sweepFailingSince time.Time  // owned by the sweep; zero unless sweeps are failing

	flushNow    chan struct{} // wakes the writer goroutine
	maintainNow chan struct{} // wakes the maintenance goroutine
	syncNow     chan struct{} // wakes the sync goroutine
	spaceFreed  spaceSignal   // the backlog has shrunk, or a segment was deleted
	slots       readSlots

	// The values of these counters when the maintenance goroutine, which owns the fields, last read
	// them.
	indexFullSeen, firstTimersSeen int64
	// oldestIsCold is set if nearly all records in the oldest segment have had no hit.
	oldestIsCold atomic.Bool
	noSpace      atomic.Bool // the device had no space for a segment, although the budget did
}

// tuning holds the limits and intervals that tests reduce.
type tuning struct {
	fs            filesystem
	segmentBytes  int64 // 0 derives it from the budget
	backlogMax    int64 // limit for the unwritten bytes of each volume
	buffersMax    int64 // limit for the buffers of all open Writers
	flushEvery    time.Duration
	retryEvery    time.Duration // delay after the first failed write
	filesMax      int64         // limit for the open segment files of all volumes
	bytesPerEntry int64         // bytes of budget per index entry
}

// defaultTuning has the lowest limits for buffers and backlog; see forMemory.
var defaultTuning = tuning{
	fs:            osFS{},
	backlogMax:    32 << 20,
	buffersMax:    32 << 20,
	flushEvery:    250 * time.Millisecond,
	retryEvery:    250 * time.Millisecond,
	filesMax:      4096,
	bytesPerEntry: 4096,
}

// pendingRemovalsMax limits the removals that are queued while the log accepts no records.
const pendingRemovalsMax = 256 << 10

var errChanged = errors.New("the index entry has changed")

// padding fills the last unit of a record.
var padding = [unitBytes]byte{}

// recordWrite is one record to append. It is added to the index under fingerprint, with flags.
type recordWrite struct {
	head, body  []byte
	prefix      *prefix
	fingerprint uint64
	flags       slotWord
	// If ifCurrent is not zero, the record is appended only if the index still points to that word's
	// record.
	ifCurrent slotWord
	// background exempts the write from the backlog's limit, because its caller can wait.
	background bool
	// completesObject marks the final records of an object whose other slices are in the log. They may
	// exceed the backlog's limit, because Commit cannot wait and the bytes only move there from a write
	// buffer.
	completesObject bool
	// mayWait selects errMustWait instead of ErrFull if space is likely to become free.
	mayWait bool
	// inMemory marks a copy of an object that the memory tier currently serves.
	inMemory bool
}

// put appends a record and returns its segment, pinned, and its position. It does no I/O and waits for
// none.
func (v *volume) put(w *recordWrite) (*segment, uint64, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if w.ifCurrent != 0 {
		if current := v.index.get(w.fingerprint); current.pos() != w.ifCurrent.pos() {
			return nil, 0, errChanged
		}
	} else if !v.index.hasSpace(w.fingerprint) {
		v.stats.indexFull.Add(1)
		signal(v.maintainNow)
		return nil, 0, ErrFull
	}
	seg, err := v.appendRecord(w)
	if err != nil {
		return nil, 0, err
	}
	last := seg.entries[len(seg.entries)-1]
	position := positionOf(seg.id, last.unit())
	v.index.put(w.fingerprint, last.slot(seg.id)|w.flags)
	return seg, position, seg.acquire()
}

// appendRecord appends w to the open segment, or to a new one if it does not fit; v.mu is held.
func (v *volume) appendRecord(w *recordWrite) (*segment, error) {
	if err := v.checkWritable(); err != nil {
		return nil, err
	}
	size := int64(unitsOf(len(w.head)+len(w.body))) * unitBytes
	if size+unitBytes+int64(tableBytes(1)) > v.capacity.Load() {
		return nil, ErrTooLarge
	}
	if v.backlog+size > v.tuning.backlogMax && !w.background && !w.completesObject {
		return nil, w.fullError(&v.stats.backlogFull)
	}
	if v.open == nil || v.open.size+size+int64(tableBytes(len(v.open.entries)+1)) > v.open.charge {
		spare := int64(spareSegments)
		if w.background {
			spare = 0
		}
		if v.roll(spare) != nil {
			return nil, w.fullError(&v.stats.noRoom)
		}
	}
	seg := v.open
	unit := int(seg.size / unitBytes)
	v.sequence = max(v.sequence+1, uint64(time.Now().UnixNano()))
	stamp(w.head, positionOf(seg.id, unit), v.sequence)
	w.prefix.headBytes, w.prefix.bodyBytes = len(w.head), len(w.body)
	seg.entries = append(seg.entries, makeEntry(w.fingerprint, unit, w.prefix))
	seg.updateMinOrder(w)
	seg.append(!w.inMemory && len(w.body) > 0, w.head, w.body, padding[:size-int64(len(w.head)+len(w.body))])
	v.backlog += size
	if v.backlog >= batchBytes {
		signal(v.flushNow)
	}
	return seg, nil
}

// checkWritable returns an error if the volume accepts no records; v.mu is held.
func (v *volume) checkWritable() error {
	if v.closed {
		return ErrClosed
	}
	return v.health.writable()
}

// roll seals the open segment and opens a new one, whose file the writer goroutine creates. The budget
// must have space for it and for spare more segments; v.mu is held.
func (v *volume) roll(spare int64) error {
	if !v.hasSpace(1 + spare) {
		signal(v.maintainNow)
		return ErrFull
	}
	if v.open != nil {
		v.backlog += v.open.seal()
	}
	v.open = newSegment(v.tuning.fs, &v.files, v.dir, v.lastID+1, v.capacity.Load())
	v.addSegment(v.open)
	v.queue = append(v.queue, v.open)
	v.backlog += v.open.size
	signal(v.flushNow)
	signal(v.maintainNow)
	return nil
}

// remove deletes the fingerprint from the index and queues a removal record for the log.
func (v *volume) remove(fingerprint uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if word := v.index.remove(fingerprint); word != 0 {
		v.queueRemoval(fingerprint, word)
	}
}

// removeAt is like remove, but only if the index still points to word's record.
func (v *volume) removeAt(fingerprint uint64, word slotWord) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.index.removeAt(fingerprint, word.pos()) {
		return false
	}
	v.queueRemoval(fingerprint, word)
	return true
}

func (v *volume) queueRemoval(fingerprint uint64, word slotWord) {
	if len(v.removals) >= pendingRemovalsMax {
		// The log accepts no records now. The next list of survivors omits the object.
		v.stats.removalsLost.Add(1)
		return
	}
	v.removals = append(v.removals, removal{fingerprint, fullPosition(v.newestID(), word.pos())})
	if len(v.removals) >= removalsMax {
		v.appendRemovals()
	}
}

// appendRemovals appends as many queued removals as the log accepts; v.mu is held.
func (v *volume) appendRemovals() {
	for len(v.removals) > 0 {
		n := min(len(v.removals), removalsMax)
		w := &recordWrite{head: encodeRemovals(v.removals[:n]), prefix: &prefix{kind: kindRemoval}, background: true}
		if _, err := v.appendRecord(w); err != nil {
			return // the rest stay queued
		}
		v.removals = slices.Delete(v.removals, 0, n)
	}
	v.removals = nil
}

// fullPosition restores the high bits of a position, which the index does not store. last is the ID of
// the newest segment.
func fullPosition(last, pos uint64) uint64 {
	id := last - (last-pos>>unitBits)&idMask
	return id<<unitBits | uint64(unitOf(pos))
}

// segmentAt returns the segment of a position, pinned, or nil.
func (v *volume) segmentAt(pos uint64) *segment {
	v.listMu.RLock()
	seg := v.segments[pos>>unitBits&idMask]
	v.listMu.RUnlock()
	if seg == nil || seg.acquire() != nil {
		return nil
	}
	return seg
}

// flush writes the pending bytes: only full batches and sealed segments, unless all is set. It stops at
// the first error; the next call retries the same bytes.
func (v *volume) flush(all bool) error {
	if all {
		v.mu.Lock()
		v.appendRemovals()
		v.mu.Unlock()
	}
	for {
		seg, b, off := v.unwritten(all)
		if seg == nil {
			return nil
		}
		if err := v.writeOut(seg, b, off); err != nil {
			return err
		}
	}
}

func (v *volume) writeOut(seg *segment, b []byte, off int64) error {
	if condition, _ := v.health.get(); condition == broken {
		if err := v.reopen(); err != nil {
			return err
		}
	} else if !seg.isCreated() {
		if err := v.checkSameDirectory(); err != nil {
			return err
		}
	}
	f, err := seg.fileForWriting()
	if err != nil {
		if isNoSpace(err) {
			v.noSpace.Store(true) // the device is smaller than the budget
			signal(v.maintainNow)
		}
		return err
	}
	if !v.skipsPageCache(seg, b) || f.writeDirect(b, off) != nil {
		if _, err = f.WriteAt(b, off); err != nil {
			return err
		}
	}
	seg.markWritten(len(b))
	v.survivorsOutdated = v.survivorsOutdated && v.saveSurvivors(0, false) != nil
	v.bucket.take(int64(len(b)))
	v.stats.bytesWritten.Add(int64(len(b)))
	v.health.writeSucceeded()
	v.mu.Lock()
	v.backlog -= int64(len(b))
	if v.backlog <= v.tuning.backlogMax/2 {
		v.spaceFreed.overloaded.Store(false)
	}
	v.mu.Unlock()
	v.spaceFreed.wake()
	return nil
}

// skipsPageCache reports whether to write b with direct I/O. That costs a fraction of the CPU, and
// objects that are never requested again do not displace others from the page cache. It needs a full
// batch, which is aligned. A direct write waits for the device, so buffered writes are used while the
// device falls behind.
func (v *volume) skipsPageCache(seg *segment, b []byte) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return len(b) == batchBytes && v.backlog <= v.tuning.backlogMax/2 && !seg.readSoon()
}

// unwritten returns the next bytes to write. It moves segments that are sealed and fully written from
// queue to unsynced.
func (v *volume) unwritten(all bool) (*segment, []byte, int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for len(v.queue) > 0 {
		seg := v.queue[0]
		if b, off := seg.unwritten(all); len(b) > 0 {
			return seg, b, off
		}
		if !seg.sealed {
			return nil, nil, 0
		}
		seg.entries = nil
		v.setCharge(seg, seg.size)
		v.queue = slices.Delete(v.queue, 0, 1)
		v.unsynced = append(v.unsynced, seg)
		signal(v.syncNow)
	}
	return nil, nil, 0
}

// abandonSegment gives up on a segment that the device keeps rejecting. Its unwritten records are
// removed from the index, and the next segment is tried. The writer goroutine calls it.
func (v *volume) abandonSegment() {
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.queue) == 0 {
		return
	}
	seg := v.queue[0]
	v.queue = slices.Delete(v.queue, 0, 1)
	written := seg.written.Load()
	for _, e := range seg.entries {
		if int64(e.unit()+e.units())*unitBytes > written {
			v.index.removeAt(e.fingerprint, e.slot(seg.id).pos())
		}
	}
	seg.entries, v.survivorsOutdated = nil, true
	if seg == v.open {
		v.open = nil
	}
	v.backlog -= seg.abandon()
	v.setCharge(seg, written)
	v.stats.segmentsLost.Add(1)
	if written == 0 {
		v.evictSegment(seg)
	}
}

// setCharge changes how much of the budget a segment uses.
func (v *volume) setCharge(seg *segment, bytes int64) {
	v.listMu.Lock()
	v.charged += bytes - seg.charge
	seg.charge = bytes
	v.listMu.Unlock()
}

func (v *volume) newestID() uint64 {
	v.listMu.RLock()
	defer v.listMu.RUnlock()
	return v.lastID
}

// allSegments returns the volume's segments, oldest first.
func (v *volume) allSegments() []*segment {
	v.listMu.RLock()
	defer v.listMu.RUnlock()
	return slices.Clone(v.segmentsByAge)
}

// addSegment adds a segment to the volume and charges it to the budget.
func (v *volume) addSegment(seg *segment) {
	v.listMu.Lock()
	defer v.listMu.Unlock()
	v.segments[seg.id&idMask] = seg
	v.segmentsByAge = append(v.segmentsByAge, seg)
	v.lastID = max(v.lastID, seg.id)
	v.charged += seg.charge
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
