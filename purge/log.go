package purge

// log.go opens, appends to, and shortens the log.

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/cache/purged"
)

// Cache is what applies purges: a cache.Cache.
type Cache interface {
	// Purge forgets what is named, at once, and returns the local order of that.
	Purge([]purged.Purge) (order uint64, err error)
	// Replay does what Purge did at that order; what was stored later stays.
	Replay(order uint64, all []purged.Purge) error
	// CountPurge tells what Purge would forget.
	CountPurge(context.Context, []purged.Purge) (purged.Count, error)
	// PurgeCount tells what the purge of that order has forgotten, while that is
	// known.
	PurgeCount(order uint64) (purged.Count, bool)
	// CountMemory returns when PurgeCount is exact for what was in memory at that order.
	CountMemory(ctx context.Context, order uint64) error
	// SweptOrder is the order up to which nothing is left to forget, durably.
	SweptOrder() uint64
}

// Config says what a Log works with.
type Config struct {
	// Dir is the log's directory, made if missing. One process uses it at a time;
	// whoever opens the log has seen to that.
	Dir string
	// Node is this node's name in receipts. Default "edge".
	Node string
}

// tuning has the bounds, which tests make small.
type tuning struct {
	fs              filesystem
	random          func([]byte) // for incarnations and IDs
	segmentBytes    int64        // a segment that has reached this is followed by another
	logBytes        int64        // of all segments; from half of it on receipts leave early
	unsweptMax      int          // entries that the sweep has not passed
	receiptsMin     int          // kept after the sweep, at least
	receiptAge      time.Duration
	pendingMax      int // on their way to the log
	applyWait       time.Duration
	pendingBytesMax int
	keysMax         int
	keyAge          time.Duration
	watchersMax     int
	watcherBuffer   int // that a watcher may be behind
	sweepInterval   time.Duration
}

var defaultTuning = tuning{
	fs:              osFS{},
	random:          func(b []byte) { _, _ = rand.Read(b) }, // never fails
	segmentBytes:    4 << 20,
	logBytes:        256 << 20,
	unsweptMax:      1 << 18,
	receiptsMin:     100_000,
	receiptAge:      7 * 24 * time.Hour,
	pendingMax:      8192,
	applyWait:       5 * time.Second,
	pendingBytesMax: 32 << 20,
	keysMax:         100_000,
	keyAge:          24 * time.Hour,
	watchersMax:     64,
	watcherBuffer:   256,
	sweepInterval:   time.Second,
}

// frameKeptMax bounds the buffer that is kept for the next frame.
const frameBufferMax = 1 << 20

// What Purge may answer; test with errors.Is.
var (
	// ErrNotDurable: applied in memory, but a restart may undo it.
	ErrNotDurable = errors.New("purge: applied but not logged, so a restart may undo it: purge again when the disk is writable")
	// ErrUnknown: whoever asked went away before the log was written. Applied, and
	// durable or not.
	ErrUnconfirmed = errors.New("purge: applied, but the log write is not confirmed yet")
	// ErrBusy: too many purges are on their way to the log. Nothing was done.
	ErrBusy = errors.New("purge: too many purges are waiting for the disk: try again in a second")
	// ErrFull: the log is full of purges that the sweep has not passed. Nothing
	// was done.
	ErrFull = errors.New("purge: the log is full until the objects of earlier purges are deleted: try again in a few seconds")
	// ErrKeyReused: the idempotency key came with another purge. Nothing was done.
	ErrKeyReused = errors.New("purge: the idempotency key was used for another purge: use a new key")
	// ErrClosed: the node is going down. Nothing was done.
	ErrClosed = errors.New("purge: the log is closed")
)

// Log is the log of purges of this node. Its methods may be called by many
// goroutines at once, Replay and Run by one each.
type Log struct {
	cfg    Config
	tuning tuning
	logger *slog.Logger
	stats  Stats
	lostAt time.Time
	// source is the ID under which this process numbers its purges; see source.go.
	source Incarnation

	// For Open and then Run alone.
	head       *headFile
	tail       file // of the last segment, nil: the next frame begins a new one
	tailFailed bool // the last write or sync of the tail failed
	frame      []byte
	fresh      bool // it began anew with this start
	// failing is whether the last purges could not be written; it has been told.
	failing atomic.Bool
	// writeErr is the result of that write.
	writeErr atomic.Pointer[error]
	// headDue asks Run to write the head, and to keep trying.
	headDue       atomic.Bool
	nextNumber    uint64 // of the next entry here, whoever took it first
	lastOwnNumber uint64 // of the last entry that was taken here first
	// dropped is the last boot in which a sweep was noted.
	sweptBoot uint64

	wake chan struct{}
	jobs chan func() // for Run, which alone writes files
	// durable is told what has got into the log, or has not; nil: nobody is. By Run.
	onCommit func(batch []*pendingPurge)

	applyLock chan struct{} // a lock that one can stop to wait for

	mu           sync.Mutex
	applier      Cache // set by Replay, before others ask
	queue        []*pendingPurge
	pendingBytes int // bytes of what is on its way, in the queue or not yet
	closed       bool
	segments     []*segment
	index        []record // by number here, and so by order
	base         uint64   // the number here of index[0]
	numberByID   map[ID]uint64
	archived     map[Incarnation]uint64       // archived logs, with their last numbers
	positions    versionVector                // how far each log is known, durably
	byLog        map[Incarnation]*sourceIndex // where the entries of each log are
	lastPurge    map[Incarnation]uint32       // when each had its last purge, in minutes
	goals        map[Incarnation]uint64
	lastContact  int64
	swept        uint64 // the order that the sweep has passed, as the log has it
	lastID       ID     // of those made here
	keys         idempotencyKeys
	watchers     map[chan Receipt]struct{}
	// unnumbered counts the purges made here that are admitted and not yet written.
	unnumbered uint64
}

// segment is one file of the log. Only Run changes it, under Log.mu.
type segment struct {
	header
	size int64
}

// record says where an entry is, and what became of it.
type record struct {
	id        ID
	source    EntryID
	order     uint64
	time      int64 // milliseconds since 1970
	segment   *segment
	offset    int64
	length    int
	checksum  uint32 // CRC32C of the encoded entry
	damaged   bool   // it could not be read back
	appliedAt int64  // when it was applied here, in milliseconds since 1970; 0: an older edge did not say
	// Once the sweep has passed:
	sweptAt      int64 // when, in milliseconds since 1970; 0: it has not
	memory, disk uint64
	counted      bool
}

// pending is a purge on its way to the log.
type pendingPurge struct {
	entry       Entry
	raw         []byte
	from        purgeSource
	localNumber uint64 // its number in this log, once it is there
	// applied is when the cache had applied it, in milliseconds since 1970.
	appliedAt int64
	done      chan struct{} // closed when err is known
	err       error
}

// origin is where a purge comes from.
type purgeSource uint8

const (
	fromOperator purgeSource = iota // an operator of this node
	fromPeer                        // another node's log
	fromSelf                        // this node itself, for itself alone: see adopt
)

// Incarnation names the log; the store remembers whose orders it holds, and
// forgets all where it is another's.
func (l *Log) Incarnation() Incarnation { return l.head.head.incarnation }

// Boot counts the openings of the log: local orders begin with it.
func (l *Log) Boot() uint64 { return l.head.head.boot }

// Fresh tells whether the log began anew with this start, and with it an empty store.
func (l *Log) Fresh() bool { return l.fresh }

// Dropped is the last boot in which entries stopped to be applied at starts,
// because the sweep had passed them: what was away in that boot has missed them.
// To be asked before Run.
func (l *Log) LastSweptBoot() uint64 { return l.sweptBoot }

// Swept is the order up to which purges are not replayed. Call it before Run.
func (l *Log) Swept() uint64 { return l.swept }

// Stats returns the counters.
func (l *Log) Stats() *Stats { return &l.stats }

// Replay has c apply what the log holds and the sweep has not passed, each entry
// with the order that it had. From then on Purge asks c.
func (l *Log) Replay(c Cache) error {
	from := 0
	for from < len(l.index) && l.index[from].sweptAt != 0 {
		from++
	}
	var current *segment
	var data []byte
	for _, r := range l.index[from:] {
		if r.segment != current {
			var err error
			if data, err = l.readSegment(r.segment.sequence); err != nil {
				return err
			}
			current = r.segment
		}
		if r.offset+int64(r.length) > int64(len(data)) {
			return fmt.Errorf("purge: %s %w", segmentName(current.sequence), errDamaged)
		}
		e, err := decodeEntry(data[r.offset:][:r.length])
		if err != nil {
			return err
		}
		if err := c.Replay(e.Order, e.Purges); err != nil {
			return fmt.Errorf("purge: replay %s: %w", e.ID, err)
		}
		l.stats.Replayed.Add(1)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.applier = c
	return nil
}

// Run writes purges to the log and follows the sweep, until ctx ends. Purges that
// are queued then are still written; it returns when the files are closed.
func (l *Log) Run(ctx context.Context) error {
	tick := time.NewTicker(l.tuning.sweepInterval)
	defer tick.Stop()
	return l.run(ctx, tick.C)
}

func (l *Log) run(ctx context.Context, tick <-chan time.Time) error {
	for {
		select {
		case <-l.wake:
			l.commit()
		case <-tick:
			l.followSweep()
			if l.headDue.Swap(false) && l.head.write(l.nextHead()) != nil {
				l.headDue.Store(true)
			}
		case job := <-l.jobs:
			job()
		case <-ctx.Done():
			l.mu.Lock()
			l.closed = true
			l.mu.Unlock()
			l.commit()
			l.followSweep()
			return l.close()
		}
	}
}

// Close gives the files back where Run has not run.
func (l *Log) Close() error {
	l.mu.Lock()
	closed := l.closed
	l.closed = true
	l.mu.Unlock()
	if closed {
		return nil
	}
	return l.close()
}

func (l *Log) close() error {
	l.mu.Lock()
	for events := range l.watchers {
		l.removeWatcher(events)
	}
	l.mu.Unlock()
	// With the final count of entries in the head, a shorter log is lost and not merely torn.
	if err := l.head.write(l.nextHead()); err != nil {
		l.logger.Warn("cannot write the purge log's head: the next start treats this stop like a crash", "err", err)
	}
	err := l.head.file.Close()
	if l.tail != nil {
		err = errors.Join(err, l.tail.Close())
	}
	if err != nil {
		return fmt.Errorf("purge: close: %w", err)
	}
	return nil
}

// commit writes what is queued, one frame and one sync for as much as fits.
func (l *Log) commit() {
	for {
		batch := l.nextBatch()
		if len(batch) == 0 {
			return
		}
		err := l.write(batch)
		l.reportWriteResult(err)
		if err != nil {
			l.stats.NotDurable.Add(uint64(len(batch)))
			err = fmt.Errorf("%w (%w)", ErrNotDurable, err)
		}
		l.finishBatch(batch, err)
		if l.onCommit != nil {
			l.onCommit(batch)
		}
	}
}

// tell logs when writing begins to fail, and when it works again.
func (l *Log) reportWriteResult(err error) {
	switch {
	case err != nil && !l.failing.Load():
		l.logger.Error("cannot write the purge log: purges are applied but not durable", "err", err)
	case err == nil && l.failing.Load():
		l.logger.Info("purges are durable again", "not_durable", l.stats.NotDurable.Load())
	}
	l.failing.Store(err != nil)
	l.writeErr.Store(&err)
}

// batch takes a frame's worth of purges off the queue.
func (l *Log) nextBatch() []*pendingPurge {
	l.mu.Lock()
	defer l.mu.Unlock()
	n, bytes := 0, 0
	for n < len(l.queue) && (n == 0 || bytes+len(l.queue[n].raw) <= EntryBytesMax) {
		bytes += len(l.queue[n].raw)
		n++
	}
	batch := l.queue[:n:n]
	l.queue = l.queue[n:]
	if len(l.queue) == 0 {
		l.queue = nil
	}
	return batch
}

// settle tells those who wait, and makes the purges known where err is nil.
func (l *Log) finishBatch(batch []*pendingPurge, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range batch {
		p.err = err
		l.pendingBytes -= len(p.raw)
		l.stats.Pending.Add(-1)
		l.keys.finish(p)
		if err != nil && p.from == fromOperator {
			l.unnumbered--
		}
		if err == nil {
			l.stats.Purges.Add(1)
			l.publish(l.receipt(&l.index[p.localNumber-l.base], p.entry))
		}
		close(p.done)
	}
	l.updateGauges()
}

// write makes a batch durable and puts it into the index.
func (l *Log) write(batch []*pendingPurge) error {
	if err := l.ensureTail(); err != nil {
		return err
	}
	tail := l.segments[len(l.segments)-1]
	b := beginFrame(l.frame[:0], frameEntries)
	b = binary.AppendUvarint(b, uint64(len(batch)))
	records := make([]record, len(batch))
	own := l.lastOwnNumber
	for i, p := range batch {
		switch p.from {
		case fromOperator:
			own++
			p.entry.Source = EntryID{l.source, own}
		case fromSelf:
			p.entry.Source = EntryID{}
		}
		p.localNumber = l.nextNumber + uint64(i)
		patchEntry(p.raw, &p.entry)
		b = binary.AppendUvarint(b, uint64(len(p.raw)))
		records[i] = record{
			id: p.entry.ID, source: p.entry.Source, order: p.entry.Order, time: p.entry.Time.UnixMilli(),
			segment: tail, offset: tail.size + int64(len(b)), length: len(p.raw), checksum: crc32.Checksum(p.raw, castagnoli), appliedAt: p.appliedAt,
		}
		b = append(b, p.raw...)
	}
	for _, p := range batch {
		b = binary.LittleEndian.AppendUint64(b, uint64(p.appliedAt))
	}
	if cap(b) <= frameBufferMax {
		l.frame = b
	}
	if err := l.append(tail, b); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unnumbered -= own - l.lastOwnNumber
	for _, r := range records {
		l.addToIndex(r)
	}
	l.lastOwnNumber = own
	return nil
}

// enter puts an entry that is in the log into the index. Log.mu is held, or it is
// not needed yet.
func (l *Log) addToIndex(r record) {
	l.numberByID[r.id] = l.nextNumber
	if r.source.Log != (Incarnation{}) {
		l.positions.getOrAdd(r.source.Log).add(r.source.Number)
		s := l.byLog[r.source.Log]
		if s == nil {
			s = &sourceIndex{}
			l.byLog[r.source.Log] = s
		}
		s.add(r.source.Number, l.nextNumber)
		l.lastPurge[r.source.Log] = max(l.lastPurge[r.source.Log], uint32(r.time/60_000))
	}
	l.index = append(l.index, r)
	l.nextNumber++
}

// append writes a frame behind the others and syncs it. After an error nothing
// counts as written: the next frame begins a new segment, whose header makes what
// is left here void.
func (l *Log) append(tail *segment, frame []byte) error {
	finishFrame(frame, l.Incarnation(), tail.size)
	_, err := l.tail.WriteAt(frame, tail.size)
	if err != nil {
		err = fmt.Errorf("write %s: %w", segmentName(tail.sequence), err)
	} else if err = l.tail.Sync(); err != nil {
		err = fmt.Errorf("sync %s: %w", segmentName(tail.sequence), err)
	}
	if err != nil {
		l.stats.Errors.Add(1)
		l.tailFailed = true
		_ = l.tail.Truncate(tail.size) // only to spare the room
		return err
	}
	l.stats.Syncs.Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	tail.size += int64(len(frame))
	l.stats.Bytes.Add(int64(len(frame)))
	return nil
}

// ready sees to it that there is a tail to append to.
func (l *Log) ensureTail() error {
	if l.tail != nil && !l.tailFailed && l.segments[len(l.segments)-1].size < l.tuning.segmentBytes {
		return nil
	}
	if err := l.rotate(); err != nil {
		l.stats.Errors.Add(1)
		return err
	}
	return nil
}

// rotate begins a new segment. It is durable, name and all, and the head knows
// it, before it gets a frame.
func (l *Log) rotate() error {
	next := l.nextHead()
	next.last++
	h := header{l.Incarnation(), next.last, l.nextNumber}
	f, err := l.tuning.fs.create(segmentPath(l.cfg.Dir, next.last))
	if err != nil {
		return fmt.Errorf("create %s: %w", segmentName(next.last), err)
	}
	if _, err = f.WriteAt(h.encode(), 0); err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = l.tuning.fs.syncDir(l.cfg.Dir)
	}
	if err != nil {
		err = fmt.Errorf("initialize %s: %w", segmentName(next.last), err)
	} else {
		err = l.head.write(next)
	}
	if err != nil {
		// What stays of it is void without frames, and is made anew.
		return errors.Join(err, f.Close())
	}
	if l.tail != nil {
		if err := l.tail.Close(); err != nil {
			l.logger.Warn("purge: cannot close a log segment", "err", err) // all in it is synced
		}
	}
	l.tail, l.tailFailed = f, false
	l.mu.Lock()
	defer l.mu.Unlock()
	l.segments = append(l.segments, &segment{h, segmentHeaderBytes})
	l.stats.Bytes.Add(segmentHeaderBytes)
	return nil
}
