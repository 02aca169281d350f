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

// volume is one directory: its index and its log of segments. This file is the
// log's head: how records are appended and written out.
type volume struct {
	dir              string
	format           format
	configuredBudget atomic.Int64 // the budget that was configured
	budget           atomic.Int64 // the budget in force; changes with capacity under mu
	capacity         atomic.Int64 // of a new segment
	tuning           tuning
	log              *slog.Logger
	lock             io.Closer // nil while away
	id               fileID    // of the directory
	index            *diskIndex
	files            openFiles
	bucket           debtBucket
	// away: the directory could not be opened yet. OpenDisk's, then Run's, then
	// Close's.
	unavailable bool
	stats       volumeStats
	health      health

	mu       sync.Mutex // what is appended, and what that changes in the index
	open     *segment
	queue    []*segment // with bytes to write, oldest first
	unsynced []*segment // sealed and written
	backlog  int64      // bytes appended and not written
	removals []removal  // not appended yet
	closed   bool
	sequence uint64

	listMu        sync.RWMutex // which segments exist
	segments      map[uint64]*segment
	segmentsByAge []*segment // oldest first
	lastID        uint64
	charged       int64 // bytes of all files
	pendingDelete int64 // of which wait for readers to let go, or to be unlinked
	notUnlinked   []*segment

	startupSurvivors  survivors  // the list at the start, without its positions
	saveMu            sync.Mutex // held while the list is written; taken before mu
	survivorsFormat   format     // see listAs
	sweptOrder        uint64     // no purge up to it matches an object in the index
	survivorsOutdated bool       // the writer's: removals or replacements were abandoned, so a new list is due
	sweepFailingSince time.Time  // the sweep's: since when it fails, or zero

	flushNow    chan struct{} // a whole batch, or a removal, is there to write
	maintainNow chan struct{} // there is work for the keeper
	syncNow     chan struct{} // a segment is complete
	spaceFreed  spaceSignal   // the backlog has become shorter, or a segment was deleted
	slots       readSlots

	// The keeper's: what it has seen of these counts.
	indexFullSeen, firstTimersSeen int64
	// oldestUnwanted: nearly nothing in the oldest segment was asked for.
	oldestIsCold atomic.Bool
	noSpace      atomic.Bool // there was no space for a segment within the budget
}

// tuning is what tests make smaller.
type tuning struct {
	fs            filesystem
	segmentBytes  int64 // 0: from the budget
	backlogMax    int64 // bytes appended and not written, a volume
	buffersMax    int64 // bytes that open Writers hold, in all
	flushEvery    time.Duration
	retryEvery    time.Duration // after a first failed write
	filesMax      int64         // segments kept open, in all
	bytesPerEntry int64         // the index has room for an entry every so many bytes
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

// notedMax bounds the removals that wait for a log that takes nothing.
const pendingRemovalsMax = 256 << 10

var errChanged = errors.New("the index entry has changed")

// padding fills the last unit of a record.
var padding = [unitBytes]byte{}

// write is one record to append. The index then names it under print, with
// flags.
type recordWrite struct {
	head, body  []byte
	prefix      *prefix
	fingerprint uint64
	flags       slotWord
	// only: append nothing unless the index still holds this word's record.
	ifCurrent slotWord
	// background writes may wait, so that the backlog's bound is not theirs.
	background bool
	// last completes an object whose other slices are in the log. It may exceed the backlog's limit,
	// because Commit cannot wait and the memory only moves there from a write buffer.
	completesObject bool
	// patient writes get errWait instead of ErrFull if room is likely to come.
	mayWait bool
	// inMemory marks a copy of an object that the memory tier serves for now.
	inMemory bool
}

// put appends a record and returns its segment, pinned, and its place. It does
// no I/O and does not wait for any.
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

// appendRecord finds room in the open segment and appends; v.mu is held.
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

// accepts says why nothing can be appended now; v.mu is held.
func (v *volume) checkWritable() error {
	if v.closed {
		return ErrClosed
	}
	return v.health.writable()
}

// roll seals the open segment and opens another, whose file the writer makes.
// spare is for how many more there must be room; v.mu is held.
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

// remove forgets what print names and notes it for the log.
func (v *volume) remove(fingerprint uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if word := v.index.remove(fingerprint); word != 0 {
		v.queueRemoval(fingerprint, word)
	}
}

// removeAt is remove if print names the record of word.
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
		// The log takes none now. The next list of survivors omits the object.
		v.stats.removalsLost.Add(1)
		return
	}
	v.removals = append(v.removals, removal{fingerprint, fullPosition(v.newestID(), word.pos())})
	if len(v.removals) >= removalsMax {
		v.appendRemovals()
	}
}

// appendRemovals moves noted removals into the log, as far as it takes them;
// v.mu is held.
func (v *volume) appendRemovals() {
	for len(v.removals) > 0 {
		n := min(len(v.removals), removalsMax)
		w := &recordWrite{head: encodeRemovals(v.removals[:n]), prefix: &prefix{kind: kindRemoval}, background: true}
		if _, err := v.appendRecord(w); err != nil {
			return // kept for the next time
		}
		v.removals = slices.Delete(v.removals, 0, n)
	}
	v.removals = nil
}

// fullPosition completes the position of a slot with the bits it lacks; last is
// the newest segment's id.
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

// flush writes out what is pending: whole batches, or all of it. It returns
// the first error, after which the same bytes are tried again.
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

// skipsPageCache reports whether to write b with direct I/O. That costs a fraction of the CPU, and objects
// that are never requested again displace no others. It needs a whole batch, which is aligned. A direct
// write waits for the device, so the page cache takes over while the device falls behind.
func (v *volume) skipsPageCache(seg *segment, b []byte) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return len(b) == batchBytes && v.backlog <= v.tuning.backlogMax/2 && !seg.readSoon()
}

// unwritten returns the next bytes to write, and takes segments that are
// sealed and written off the queue.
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

// abandon gives up a segment that the device will not take: what is not
// written is removed, and the next segment is tried. The writer calls it.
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

// recharge corrects what a segment counts for.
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

// allSegments returns the segments that exist, oldest first.
func (v *volume) allSegments() []*segment {
	v.listMu.RLock()
	defer v.listMu.RUnlock()
	return slices.Clone(v.segmentsByAge)
}

// enlist adds a segment to those that exist.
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
