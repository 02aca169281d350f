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
	roomKept      = 256 << 20
	roomKeptShare = 8
	fittedMin     = 8 << 20 // below it nothing could be kept
	// fitStep, a part of what stays free: smaller changes are left alone.
	fitStep = 4
)

// fit makes the budget that was configured, or what there is room for, the one in force.
func (v *volume) fit() {
	all, free, err := v.tuning.fs.room(v.dir)
	if err != nil {
		return // the writer finds out what is wrong
	}
	kept := min(roomKept, all/roomKeptShare)
	v.mu.Lock()
	defer v.mu.Unlock()
	wanted, was := v.wanted.Load(), v.bytes.Load()
	bytes := min(wanted, max(v.held()+free-kept, fittedMin))
	if bytes == was || bytes != wanted && max(bytes-was, was-bytes) < kept/fitStep {
		return
	}
	if was == wanted {
		v.log.Warn("disk: the file system has less space than store.disk.bytes; the cache is limited to the available space",
			"configured", unit.Bytes(wanted).String(), "room", unit.Bytes(bytes).String())
	}
	v.setBudget(bytes)
}

// held returns the bytes that the files take; v.mu is held.
func (v *volume) held() int64 {
	v.listMu.RLock()
	defer v.listMu.RUnlock()
	bytes := v.charged
	for _, seg := range v.queue {
		if !seg.isMade() {
			bytes -= seg.charge
		}
	}
	return bytes
}

// setBudget puts another budget in force; v.mu is held. What it has no room for is
// reclaimed by the keeper, oldest first.
func (v *volume) setBudget(bytes int64) {
	v.resize(bytes)
	v.index.limit(v.entries())
	if v.open != nil && v.open.charge > 2*v.capacity.Load() {
		// The keeper takes sealed segments only.
		v.backlog += v.open.seal()
		v.open = nil
	}
	signal(v.flushNow)
	signal(v.keepNow)
}

// lookAtOldest finds out whether nearly all that would be reclaimed next was never asked
// for since it was written: then what is asked for the first time may take its place.
func (v *volume) lookAtOldest() {
	refused := v.stats.firstTimers.Load()
	if refused == v.firstTimersSeen && !v.oldestUnwanted.Load() {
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
	wanted := 0
	for _, e := range entries {
		if word := v.index.get(e.print); word.pos() == positionOf(seg.id, e.unit())&positionMax && word.hits() > 0 {
			wanted++
		}
	}
	v.oldestUnwanted.Store(wanted <= len(entries)/unwantedShare)
}

// unwantedShare: one of ten objects may have been asked for.
const unwantedShare = 10

// fileID tells a directory from another that has its path.
type fileID struct{ device, inode uint64 }

// sameDirectory makes sure that the directory is the one that was opened: its file system
// may have been taken away, and then the path is a place on another one that is not ours to
// fill. One that was removed, or emptied, is made again.
func (v *volume) sameDirectory() error {
	f, have, err := readFormat(v.tuning.fs, v.dir)
	switch {
	case have && f == v.format:
		return nil
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	case have || !v.removed():
		return fmt.Errorf("disk: %s is not the directory that was opened at startup: remount the original or restart the node", v.dir)
	}
	return v.makeAgain()
}

// removed says whether the directory without a format file was ours, or was on the file
// system where there is none now.
func (v *volume) removed() bool {
	for path := v.dir; ; path = filepath.Dir(path) {
		at, err := v.tuning.fs.identify(path)
		if errors.Is(err, fs.ErrNotExist) && path != filepath.Dir(path) {
			continue
		}
		return err == nil && at.device == v.id.device && (path != v.dir || at == v.id)
	}
}

// makeAgain makes the directory again. Of what it held, only what waits to be written is
// left. The writer calls it.
func (v *volume) makeAgain() error {
	if err := v.unlock(); err != nil {
		return fmt.Errorf("disk: unlock %s: %w", v.dir, err)
	}
	if err := v.openLocked(); err != nil {
		return err
	}
	if err := v.writeFormat(v.format); err != nil {
		return err
	}
	v.stats.emptied.Add(1)
	v.log.Warn("disk: directory was deleted or emptied, or its format file damaged; recreating it empty")
	for _, seg := range v.loseWritten() {
		v.drop(seg)
	}
	return v.saveSurvivors(0, false)
}

// loseWritten forgets all that is in segments which have a file, and returns these.
func (v *volume) loseWritten() (lost []*segment) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.unsynced = nil
	ids := map[uint64]bool{}
	v.listMu.RLock()
	for _, seg := range v.order {
		if !slices.Contains(v.queue, seg) {
			lost = append(lost, seg)
			ids[seg.id&idMask] = true
		}
	}
	v.listMu.RUnlock()
	v.index.filter(func(word slotWord) bool { return !ids[word.pos()>>unitBits] })
	return lost
}
