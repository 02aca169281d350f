package store

import (
	"slices"
	"sort"
	"sync"
)

// segmentList owns the set of a volume's segments, and the space that is charged for their files. It alone takes mu.
// The budget, the index and the choice of when to evict a segment do not belong here.
type segmentList struct {
	onFreed func() // is called after an evicted segment has been unlinked

	mu struct {
		sync.RWMutex
		byID          map[uint64]*segment // by the bits of the ID that the index stores
		byAge         []*segment          // oldest first
		newestID      uint64
		chargedBytes  int64      // the total charge of all segment files
		evictedBytes  int64      // the part of chargedBytes in evicted segments that are not yet unlinked
		failedUnlinks []*segment // evicted segments whose file could not be unlinked
	}
}

// segmentUsage is a snapshot of a segmentList.
type segmentUsage struct {
	count                                    int
	chargedBytes, evictedBytes, writtenBytes int64
}

// add adds the newest segment, and charges it.
func (l *segmentList) add(seg *segment) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.byID == nil {
		l.mu.byID = map[uint64]*segment{}
	}
	l.mu.byID[seg.id&idMask] = seg
	l.mu.byAge = append(l.mu.byAge, seg)
	l.mu.newestID = max(l.mu.newestID, seg.id)
	l.mu.chargedBytes += seg.chargedBytes
}

// at returns the segment of a position, pinned, or nil.
func (l *segmentList) at(pos uint64) *segment {
	l.mu.RLock()
	seg := l.mu.byID[pos>>unitBits&idMask]
	l.mu.RUnlock()
	if seg == nil || seg.acquire() != nil {
		return nil
	}
	return seg
}

// after returns the oldest segment with an ID greater than id, pinned, or nil.
func (l *segmentList) after(id uint64) *segment {
	l.mu.RLock()
	defer l.mu.RUnlock()
	first := sort.Search(len(l.mu.byAge), func(i int) bool { return l.mu.byAge[i].id > id })
	for _, seg := range l.mu.byAge[first:] {
		if seg.acquire() == nil {
			return seg
		}
	}
	return nil
}

// all returns the segments, oldest first.
func (l *segmentList) all() []*segment {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return slices.Clone(l.mu.byAge)
}

// oldest returns the oldest segment or nil, and the charge of the evicted segments that are not yet unlinked.
func (l *segmentList) oldest() (seg *segment, evictedBytes int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.mu.byAge) > 0 {
		seg = l.mu.byAge[0]
	}
	return seg, l.mu.evictedBytes
}

func (l *segmentList) count() int {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return len(l.mu.byAge)
}

// newestID returns the highest ID in use. Its segment may be gone.
func (l *segmentList) newestID() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.mu.newestID
}

// setNewestID records, while the volume is loaded, that the IDs up to id are in use.
func (l *segmentList) setNewestID(id uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.newestID = id
}

// chargedBytes returns how much of the budget the segment files use.
func (l *segmentList) chargedBytes() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.mu.chargedBytes
}

// setCharge changes how much of the budget a segment uses.
func (l *segmentList) setCharge(seg *segment, bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.chargedBytes += bytes - seg.chargedBytes
	seg.chargedBytes = bytes
}

func (l *segmentList) usage() segmentUsage {
	l.mu.RLock()
	defer l.mu.RUnlock()
	u := segmentUsage{count: len(l.mu.byAge), chargedBytes: l.mu.chargedBytes, evictedBytes: l.mu.evictedBytes}
	for _, seg := range l.mu.byAge {
		u.writtenBytes += seg.writtenBytes.Load()
	}
	return u
}

// mayHaveGapSince reports whether the segment with this ID has been evicted, while an evicted file still exists.
func (l *segmentList) mayHaveGapSince(id uint64) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.mu.evictedBytes > 0 && l.mu.byID[id&idMask] == nil
}

// evict removes a segment. Its file is unlinked when the last reader releases it, and is charged until then.
func (l *segmentList) evict(seg *segment) {
	l.mu.Lock()
	delete(l.mu.byID, seg.id&idMask)
	if i := slices.Index(l.mu.byAge, seg); i >= 0 {
		l.mu.byAge = slices.Delete(l.mu.byAge, i, i+1)
	}
	l.mu.evictedBytes += seg.chargedBytes
	l.mu.Unlock()
	seg.evict(func(err error) { l.recordUnlink(seg, err) })
}

func (l *segmentList) recordUnlink(seg *segment, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.mu.failedUnlinks = append(l.mu.failedUnlinks, seg)
		return
	}
	l.mu.evictedBytes -= seg.chargedBytes
	l.mu.chargedBytes -= seg.chargedBytes
	l.onFreed()
}

// retryUnlinks retries the unlinks that have failed.
func (l *segmentList) retryUnlinks() {
	l.mu.Lock()
	failed := l.mu.failedUnlinks
	l.mu.failedUnlinks = nil
	l.mu.Unlock()
	for _, seg := range failed {
		seg.unlink()
	}
}

// keepOnly forgets the segments that are not among the sorted ids, and returns their IDs. It deletes no file.
func (l *segmentList) keepOnly(ids []uint64) (forgotten []uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.byAge = slices.DeleteFunc(l.mu.byAge, func(seg *segment) bool {
		_, exists := slices.BinarySearch(ids, seg.id)
		if !exists {
			delete(l.mu.byID, seg.id&idMask)
			l.mu.chargedBytes -= seg.chargedBytes
			forgotten = append(forgotten, seg.id)
		}
		return !exists
	})
	return forgotten
}

// clear forgets all segments and their charge. Their IDs stay in use.
func (l *segmentList) clear() {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.mu.byID)
	l.mu.byAge = nil
	l.mu.chargedBytes = 0
}
