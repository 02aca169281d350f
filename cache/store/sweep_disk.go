package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

const (
	// persistMax is how long a sweep waits for a segment to be written or reclaimed.
	persistMax = time.Minute
	// rewrittenMax is how many headers a sweep replaces before it syncs them, to pause for that time.
	rewrittenMax = 4096
	// If a segment's records are smaller than denseRecordBytes on average, the sweep reads
	// denseReadBytes at a time instead of each head.
	denseRecordBytes, denseReadBytes = 16 << 10, 512 << 10
)

// noteOrder keeps the lowest Order of the objects in the segment; v.mu is held.
func (s *segment) noteOrder(w *write) {
	if w.prefix.kind == kindObject {
		s.lowest.Store(min(s.lowest.Load(), binary.LittleEndian.Uint64(w.head[prefixBytes+4*8:])))
	}
}

// sweep calls check for the live objects of a volume, segment by segment from the
// oldest to the newest, but for segments whose objects are all of an Order of at
// least order. What comes meanwhile is at the end of the log, and met there.
func (v *volume) sweep(p *throttle, order uint64, check func(*objectHead, slotWord)) error {
	for last := uint64(0); ; {
		seg := v.segmentAfter(last)
		if seg == nil {
			return errors.Join(v.awaitReclaim(p.ctx), p.ctx.Err())
		}
		last = seg.id
		var err error
		if seg.lowest.Load() < order {
			err = v.sweepSegment(p, seg, check)
		}
		seg.release()
		if err != nil {
			return err
		}
	}
}

// segmentAfter returns the oldest segment that is newer than the one of that id,
// pinned, or nil.
func (v *volume) segmentAfter(id uint64) *segment {
	v.listMu.RLock()
	defer v.listMu.RUnlock()
	for _, seg := range v.order {
		if seg.id > id && seg.acquire() == nil {
			return seg
		}
	}
	return nil
}

func (v *volume) sweepSegment(p *throttle, seg *segment, check func(*objectHead, slotWord)) error {
	entries, open, err := v.sweepTable(p, seg)
	if err != nil {
		return err
	}
	lowest, err := v.sweepEntries(p, seg, entries, check)
	if err != nil {
		return err
	}
	if !open {
		seg.lowest.Store(lowest)
		return nil
	}
	// A reclaim may have moved an object to the end of this segment before its turn. It moves only once,
	// because its body is then here too.
	all, _, err := v.sweepTable(p, seg)
	if err == nil && len(all) > len(entries) {
		_, err = v.sweepEntries(p, seg, all[len(entries):], check)
	}
	return err
}

// sweepTable returns a segment's entries, and whether more may be appended.
func (v *volume) sweepTable(p *throttle, seg *segment) (entries []tableEntry, open bool, err error) {
	v.mu.Lock()
	entries, open = slices.Clone(seg.entries), seg == v.open
	v.mu.Unlock()
	if len(entries) > 0 || open {
		return entries, open, nil
	}
	if err = p.rest(); err != nil {
		return nil, false, err
	}
	defer p.charge(time.Now())
	if entries, err = v.tableOf(seg); errors.Is(err, errDoomed) {
		return nil, false, nil // reclaimed: what was taken back is met at the end of the log
	}
	return entries, false, err
}

// sweepEntries checks the live objects among entries, and returns their lowest Order.
func (v *volume) sweepEntries(p *throttle, seg *segment, entries []tableEntry, check func(*objectHead, slotWord)) (uint64, error) {
	dense := seg.written.Load() < int64(len(entries))*denseRecordBytes
	lowest := uint64(math.MaxUint64)
	for _, e := range entries {
		if e.kind() != kindObject {
			continue
		}
		word := v.index.get(e.print)
		if word == 0 || word.pos() != positionOf(seg.id, e.unit())&positionMax {
			continue
		}
		if err := v.sweepLoad(p, headExtent(seg, word), dense); err != nil {
			return 0, err
		}
		h, err := v.sweepHead(seg, e.print, word)
		if err != nil {
			return 0, err
		}
		if h != nil {
			check(h, word)
			lowest = min(lowest, h.meta.Order)
		}
		if err := v.sweepStep(p); err != nil {
			return 0, err
		}
	}
	return lowest, nil
}

// sweepStep is called for each object on disk. Only a sync shows how long the disk takes for writes.
func (v *volume) sweepStep(p *throttle) error {
	if p.rewritten >= rewrittenMax && !p.hurried() {
		p.rewritten = 0
		if err := v.persist(p); err != nil {
			return err
		}
		if err := p.rest(); err != nil {
			return err
		}
	}
	return p.step()
}

// sweepLoad brings a head into the page cache.
func (v *volume) sweepLoad(p *throttle, head extent, dense bool) error {
	if head.cached() {
		return nil
	}
	if err := p.rest(); err != nil {
		return err
	}
	if !v.slots.take(slotWait) {
		return v.timedOut()
	}
	if dense {
		head.n = max(head.n, denseReadBytes)
	}
	began := time.Now()
	head.load()
	v.slots.release()
	p.charge(began)
	return nil
}

// sweepHead reads an object's head; nil where it is not what was written, and
// forgotten.
func (v *volume) sweepHead(seg *segment, print uint64, word slotWord) (*objectHead, error) {
	p, rest, err := v.readHead(headExtent(seg, word))
	var h *objectHead
	if err == nil {
		h, err = decodeObject(p, rest)
	}
	if errors.Is(err, errNoRecord) || errors.Is(err, errLost) {
		v.damaged(print, word)
		return nil, nil
	}
	return h, err
}

// awaitReclaim waits for the reclaim that is under way. The sweep has not seen the objects that it has
// evicted, and a restart would find them until their segment is gone.
func (v *volume) awaitReclaim(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, persistMax)
	defer cancel()
	for seg := v.reclaiming.Load(); seg != nil && v.reclaiming.Load() == seg; {
		if !waitFor(ctx, v.tuning.flushEvery/2) {
			return fmt.Errorf("wait for the eviction of %s: %w", segmentName(seg.id), ctx.Err())
		}
	}
	return nil
}

// repeatRemovals records the removal of every object that is in a segment but not in the index.
// It returns early if the log drops one of them too.
func (v *volume) repeatRemovals(p *throttle, lost int64) error {
	for seg := v.segmentAfter(0); seg != nil; seg = v.segmentAfter(seg.id) {
		entries, _, err := v.sweepTable(p, seg)
		seg.release()
		if err != nil {
			return err
		}
		for _, e := range entries {
			v.mu.Lock()
			if e.kind() == kindObject && v.index.get(e.print) == 0 {
				v.noteRemoval(e.print, e.slot(seg.id))
			}
			v.mu.Unlock()
			if err := p.step(); err != nil || v.stats.removalsLost.Load() != lost {
				return err
			}
		}
	}
	return v.awaitReclaim(p.ctx)
}

// persist makes durable what has been appended and removed up to now. That includes removals that
// the log dropped while it was not writable: their objects would return at the next start.
func (v *volume) persist(p *throttle) error {
	lost := v.stats.removalsLost.Load()
	if lost != v.lostRepeated.Load() {
		if err := v.repeatRemovals(p, lost); err != nil {
			return err
		}
	}
	v.mu.Lock()
	v.appendRemovals()
	left := len(v.removals)
	v.mu.Unlock()
	if left > 0 {
		return errors.New("cannot record deletions: the directory is full or not writable")
	}
	if err := v.checkDropped(); err != nil {
		return err
	}
	v.listMu.RLock()
	segs := slices.Clone(v.order)
	v.listMu.RUnlock()
	if len(segs) == 0 {
		return nil
	}
	for _, seg := range segs {
		if err := v.persistSegment(p, seg); err != nil {
			return err
		}
	}
	if v.stats.removalsLost.Load() != lost {
		return errors.New("some deletions were not recorded")
	}
	v.lostRepeated.Store(lost)
	defer p.charge(time.Now())
	return v.tuning.fs.syncDir(v.dir)
}

// persistSegment waits until what the segment has is written, and syncs it.
func (v *volume) persistSegment(p *throttle, seg *segment) error {
	if seg.synced.Load() {
		return nil
	}
	if err := p.rest(); err != nil || seg.acquire() != nil {
		return err
	}
	defer seg.release()
	ctx, cancel := context.WithTimeout(p.ctx, persistMax)
	defer cancel()
	seg.mu.Lock()
	size, sealed := seg.size, seg.sealed
	seg.mu.Unlock()
	for seg.written.Load() < size {
		if !waitFor(ctx, v.tuning.flushEvery/2) {
			return fmt.Errorf("timed out waiting for writes: %w", ctx.Err())
		}
		seg.mu.Lock()
		lost := seg.lost
		seg.mu.Unlock()
		if lost {
			return errors.New("a segment could not be written")
		}
	}
	defer p.charge(time.Now())
	f, err := seg.opened()
	if err == nil {
		err = f.Sync()
	}
	if err != nil {
		v.stats.syncErrors.Add(1)
		return fmt.Errorf("sync segment: %w", err)
	}
	v.limitFiles()
	seg.synced.Store(sealed)
	return nil
}
