package purge

// sweep.go records the progress of the cache's sweep. Swept entries need no replay after a restart, and
// may be trimmed.

import (
	"slices"
	"time"
)

const sweptEntriesPerFrame = 10_000

// recordSweepProgress records the sweep's progress in the log, and trims the log.
func (l *Log) recordSweepProgress() {
	l.mu.Lock()
	apply := l.cache
	l.mu.Unlock()
	if apply == nil {
		return
	}
	order := apply.SweptOrder()
	for {
		from, passed := l.newlySweptEntries(order)
		if len(passed) == 0 {
			break
		}
		all := make([]sweepCount, len(passed))
		for i, r := range passed {
			n, ok := apply.PurgeCount(r.order)
			passed[i].memoryMatches, passed[i].diskMatches, passed[i].countsKnown = uint64(n.Memory), uint64(n.Disk), ok && n.Counted
			all[i] = sweepCount{l.firstLocalNumber + uint64(from+i), passed[i].memoryMatches, passed[i].diskMatches, passed[i].countsKnown}
		}
		at := time.Now().UnixMilli()
		if err := l.writeSweepRecord(passed[len(passed)-1].order, at, all); err != nil {
			l.logger.Error("purge: cannot record sweep progress", "err", err) // the next tick retries
			break
		}
		l.markSwept(from, at, passed)
	}
	if err := l.trim(); err != nil {
		l.logger.Error("purge: cannot trim the log", "err", err)
	}
}

// newlySweptEntries returns the next entries up to order that are not yet recorded as swept, and their
// position in l.index.
func (l *Log) newlySweptEntries(order uint64) (from int, passed []record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	from, _ = slices.BinarySearchFunc(l.index, l.sweptOrder+1, byOrder)
	to, _ := slices.BinarySearchFunc(l.index, order+1, byOrder)
	to = min(to, from+sweptEntriesPerFrame)
	if from >= to {
		return from, nil
	}
	return from, slices.Clone(l.index[from:to])
}

func byOrder(r record, order uint64) int {
	switch {
	case r.order < order:
		return -1
	case r.order > order:
		return 1
	}
	return 0
}

func (l *Log) writeSweepRecord(order uint64, at int64, all []sweepCount) error {
	if err := l.ensureTail(); err != nil {
		return err
	}
	n := sweepRecord{order, l.Boot(), at, all}
	l.frameBuffer = appendSweepRecord(beginFrame(l.frameBuffer[:0], frameSwept), &n)
	if err := l.append(l.segments[len(l.segments)-1], l.frameBuffer); err != nil {
		return err
	}
	l.sweptBoot = n.boot
	return nil
}

func (l *Log) markSwept(from int, at int64, passed []record) {
	l.mu.Lock()
	for i := range passed {
		r := &l.index[from+i]
		r.sweptAt, r.memoryMatches, r.diskMatches, r.countsKnown = at, passed[i].memoryMatches, passed[i].diskMatches, passed[i].countsKnown
		passed[i] = *r
	}
	l.sweptOrder = passed[len(passed)-1].order
	if len(l.watchers) == 0 {
		passed = nil
	}
	l.updateGauges()
	l.mu.Unlock()
	// Publish only the newest receipts, since more would overflow the watchers' buffers.
	for _, r := range l.readReceipts(passed[max(0, len(passed)-l.tuning.watcherBuffer/2):]) {
		l.mu.Lock()
		l.publish(r)
		l.mu.Unlock()
	}
}

// trim removes the oldest swept segments, as long as there are enough newer receipts, the segments have
// expired, or the log is too large.
func (l *Log) trim() error {
	for {
		s, entries := l.trimmableSegment()
		if s == nil {
			return nil
		}
		kept := l.keepReceipts(s, entries)
		next := l.nextHead() // its checkpoints cover the entries being removed
		next.firstSegment = s.sequence + 1
		if err := l.head.write(next); err != nil {
			return err
		}
		l.mu.Lock()
		l.segments = l.segments[1:]
		l.kept = kept
		for i, r := range l.index[:entries] {
			l.unindex(&r, l.firstLocalNumber+uint64(i))
		}
		l.index = l.index[entries:] // the prefix is freed when append reallocates
		l.firstLocalNumber += uint64(entries)
		l.stats.Bytes.Add(-s.size)
		l.updateGauges()
		l.mu.Unlock()
		// Remove the file last: while its entries are indexed, a reader treats a missing file as
		// damage.
		if err := l.tuning.fs.remove(segmentPath(l.cfg.Dir, s.sequence)); err != nil {
			l.logger.Warn("purge: cannot remove a log segment", "err", err) // the next start tries again
		}
	}
}

// unindex removes a trimmed entry from the lookup maps. Log.mu is held.
func (l *Log) unindex(r *record, localNumber uint64) {
	if l.numberByID[r.id] == localNumber {
		delete(l.numberByID, r.id)
	}
	if r.damaged {
		l.stats.EntriesDamaged.Add(-1)
	}
	l.stopServingToPeers(r, localNumber)
}

// stopServingToPeers stops serving an entry to peers. Log.mu is held.
func (l *Log) stopServingToPeers(r *record, localNumber uint64) {
	if s := l.indexBySourceLog[r.source.Log]; s != nil {
		if s.drop(r.source.Number, localNumber); len(s.entries) == 0 {
			delete(l.indexBySourceLog, r.source.Log)
		}
	}
}

// trimmableSegment returns the oldest segment and its number of entries, or nil if it must be kept.
func (l *Log) trimmableSegment() (*segment, int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.segments) < 2 {
		return nil, 0 // the last segment is the tail
	}
	first := l.segments[0]
	n := int(min(l.segments[1].firstLocalNumber, l.firstLocalNumber+uint64(len(l.index))) - l.firstLocalNumber)
	if n == 0 {
		return first, 0
	}
	if l.index[n-1].sweptAt == 0 {
		return nil, 0
	}
	switch old := time.Now().Add(-l.tuning.receiptTTL).UnixMilli(); {
	case len(l.index)-n >= l.tuning.receiptsMin, l.index[n-1].time < old:
	case l.stats.Bytes.Load() > l.tuning.logBytes/2:
		l.stats.ReceiptsEarly.Add(uint64(n))
	default:
		return nil, 0
	}
	// The head saves only the gapless position in each log, so trimmed entries that follow a gap would
	// be lost by a restart. Gaps close quickly, so wait unless the log is nearly full.
	if l.stats.Bytes.Load() < l.tuning.logBytes/4*3 && slices.ContainsFunc(l.index[:n], l.isAfterGap) {
		return nil, 0
	}
	return first, n
}

// isAfterGap reports whether an earlier entry of r's source log is still missing. Log.mu is held.
func (l *Log) isAfterGap(r record) bool {
	reach := l.positions[r.source.Log]
	return reach != nil && r.source.Number > reach.number
}

// updateGauges updates the entry counts in Stats. Log.mu is held.
func (l *Log) updateGauges() {
	l.stats.Entries.Store(int64(len(l.index)))
	l.stats.EntriesUnswept.Store(int64(l.countUnsweptEntries()))
}

// countUnsweptEntries counts the entries that the sweep has not passed. Log.mu is held.
func (l *Log) countUnsweptEntries() int {
	swept, _ := slices.BinarySearchFunc(l.index, l.sweptOrder+1, byOrder)
	return len(l.index) - swept
}
