package store

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"edgecdn/internal/unit"
)

// What a directory may hold is what was configured for it, or less where its file system
// has less room: it may be smaller, and others fill it too, the log of purges first of all,
// which lies beside the cache by default. The budget follows the room that there is.

const (
	// roomKept stays free for others, or an eighth of a small file system.
	reservedBytes   = 256 << 20
	reservedDivisor = 8
	budgetMin       = 8 << 20 // below it nothing could be kept
	// fitStep, a part of what stays free: smaller changes are left alone.
	budgetStepDivisor = 4
)

// fit makes the budget that was configured, or what there is room for, the one in force.
func (v *volume) fitBudget() {
	total, free, err := v.tuning.fs.space(v.dir)
	if err != nil {
		return // the writer finds out what is wrong
	}
	reserved := min(reservedBytes, total/reservedDivisor)
	v.mu.Lock()
	defer v.mu.Unlock()
	configured, was := v.configuredBudget.Load(), v.budget.Load()
	bytes := min(configured, max(v.fileBytes()+free-reserved, budgetMin))
	if bytes == was || bytes != configured && max(bytes-was, was-bytes) < reserved/budgetStepDivisor {
		return
	}
	if was == configured {
		v.log.Warn("disk: the file system has less space than store.disk.bytes; the cache is limited to the available space",
			"configured", unit.Bytes(configured).String(), "room", unit.Bytes(bytes).String())
	}
	v.setBudget(bytes)
}

// held returns the bytes that the files take; v.mu is held.
func (v *volume) fileBytes() int64 {
	v.listMu.RLock()
	defer v.listMu.RUnlock()
	bytes := v.charged
	for _, seg := range v.queue {
		if !seg.isCreated() {
			bytes -= seg.charge
		}
	}
	return bytes
}

// setBudget puts another budget in force; v.mu is held. What it has no room for is
// reclaimed by the keeper, oldest first.
func (v *volume) setBudget(bytes int64) {
	v.resize(bytes)
	v.index.limit(v.maxEntries())
	if v.open != nil && v.open.charge > 2*v.capacity.Load() {
		// The keeper takes sealed segments only.
		v.backlog += v.open.seal()
		v.open = nil
	}
	signal(v.flushNow)
	signal(v.maintainNow)
}

// lookAtOldest finds out whether nearly all that would be reclaimed next was never asked
// for since it was written: then what is asked for the first time may take its place.
func (v *volume) updateOldestIsCold() {
	refused := v.stats.firstTimers.Load()
	if refused == v.firstTimersSeen && !v.oldestIsCold.Load() {
		return // nobody wants to know
	}
	v.firstTimersSeen = refused
	seg := v.oldest()
	if seg == nil {
		return
	}
	entries, err := v.tableOf(seg)
	if err != nil {
		return
	}
	requested := 0
	for _, e := range entries {
		if word := v.index.get(e.fingerprint); word.pos() == positionOf(seg.id, e.unit())&positionMax && word.hits() > 0 {
			requested++
		}
	}
	v.oldestIsCold.Store(requested <= len(entries)/coldDivisor)
}

// unwantedShare: one of ten objects may have been asked for.
const coldDivisor = 10

// fileID tells a directory from another that has its path.
type fileID struct{ device, inode uint64 }

// sameDirectory makes sure that the directory is the one that was opened: its file system
// may have been taken away, and then the path is a place on another one that is not ours to
// fill. One that was removed, or emptied, is made again.
func (v *volume) checkSameDirectory() error {
	f, hasFormat, err := readFormat(v.tuning.fs, v.dir)
	switch {
	case hasFormat && f == v.format:
		return nil
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	case hasFormat || !v.wasDeleted():
		return fmt.Errorf("disk: %s is not the directory that was opened at startup: remount the original or restart the node", v.dir)
	}
	return v.recreate()
}

// removed says whether the directory without a format file was ours, or was on the file
// system where there is none now.
func (v *volume) wasDeleted() bool {
	for path := v.dir; ; path = filepath.Dir(path) {
		id, err := v.tuning.fs.identify(path)
		if errors.Is(err, fs.ErrNotExist) && path != filepath.Dir(path) {
			continue
		}
		return err == nil && id.device == v.id.device && (path != v.dir || id == v.id)
	}
}

// makeAgain makes the directory again. Of what it held, only what waits to be written is
// left. The writer calls it.
func (v *volume) recreate() error {
	if err := v.unlock(); err != nil {
		return fmt.Errorf("disk: unlock %s: %w", v.dir, err)
	}
	if err := v.createAndLock(); err != nil {
		return err
	}
	if err := v.writeFormat(v.format); err != nil {
		return err
	}
	v.stats.emptied.Add(1)
	v.log.Warn("disk: directory was deleted or emptied, or its format file damaged; recreating it empty")
	for _, seg := range v.discardWritten() {
		v.evictSegment(seg)
	}
	return v.saveSurvivors(0, false)
}

// loseWritten forgets all that is in segments which have a file, and returns these.
func (v *volume) discardWritten() (lost []*segment) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.unsynced = nil
	ids := map[uint64]bool{}
	v.listMu.RLock()
	for _, seg := range v.segmentsByAge {
		if !slices.Contains(v.queue, seg) {
			lost = append(lost, seg)
			ids[seg.id&idMask] = true
		}
	}
	v.listMu.RUnlock()
	v.index.filter(func(word slotWord) bool { return !ids[word.pos()>>unitBits] })
	return lost
}
