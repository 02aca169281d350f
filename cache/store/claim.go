package store

import (
	"errors"
	"fmt"
)

// A directory's objects may be served only if every purge that could match them is either reflected in
// its list of survivors or still replayed from the purge log. To check this, each directory records a
// claim: the purge log under which it was filled, and the last boot in which it was used.

// directoryClaim ties a directory to a purge log. It is stored in the format file.
type directoryClaim struct {
	hasClaim    bool
	incarnation [16]byte // identifies the purge log
	boot        uint64   // the last boot that used the directory
}

func (c directoryClaim) encode(b []byte) []byte {
	if !c.hasClaim {
		return b
	}
	return fmt.Appendf(b, "purges %x\nboot %d\n", c.incarnation, c.boot)
}

// Claim ties the store to a purge log at the given boot, and empties the directories that may hold
// purged objects. Purges up to the order swept are not replayed; lastSweptBoot is the last boot in
// which that order rose. Call Claim after Open and before Run or any other use. emptied reports whether
// objects were discarded. After an error, the store must not be used to serve requests.
func (t *Tiered) Claim(incarnation [16]byte, boot, lastSweptBoot, swept uint64) (emptied bool, err error) {
	if t.disk == nil {
		return false, nil
	}
	c := directoryClaim{true, incarnation, boot}
	t.disk.claim = c
	for _, v := range t.disk.volumes {
		v.sweptOrder = swept
		if v.unavailable { // it is emptied if it becomes available
			continue
		}
		reason := v.checkClaim(c, lastSweptBoot, swept)
		if reason != nil {
			emptied = emptied || v.segments.count() > 0
			err = v.discardAll(reason)
		} else {
			v.sweptOrder = max(swept, v.startupSurvivors.order)
		}
		if err == nil {
			err = v.writeClaim(c, reason != nil || v.format.legacy)
		}
		if reason == nil && isDeviceError(err) {
			// The objects may still be served. To a later start, the directory seems to have missed
			// this boot.
			v.log.Warn("disk: cannot update the directory's format file; a later start may empty the directory", "err", err)
			err = nil
		}
		if err = v.markUnavailable(err); err != nil {
			return emptied, err
		}
	}
	return emptied, nil
}

// checkClaim returns the reason why the directory may hold purged objects, or nil.
func (v *volume) checkClaim(c directoryClaim, lastSweptBoot, swept uint64) error {
	switch was := v.format; {
	case !was.hasClaim:
		return errFormat
	case was.incarnation != c.incarnation:
		return errors.New("it belongs to another purge log")
	case was.boot >= c.boot:
		return errors.New("it is newer than the purge log, which was restored from an older copy")
	case was.boot < lastSweptBoot, v.startupSurvivors.valid && v.startupSurvivors.order < swept:
		return errors.New("it has missed purges: it was unavailable, or restored from an older copy")
	case was.legacy && v.stats.segmentsLost.Load() > 0:
		return errors.New("it has a damaged segment and no list of survivors yet")
	case !was.legacy && !v.startupSurvivors.valid:
		return errSurvivorListInvalid
	}
	return nil
}

// writeClaim durably records c in the format file. If withSurvivors is set, it first writes a list of
// survivors.
func (v *volume) writeClaim(c directoryClaim, withSurvivors bool) error {
	f := formatFile{seed: v.format.seed, id: v.format.id, directoryClaim: c}
	v.setSurvivorsFormat(f)
	if withSurvivors {
		if err := v.saveSurvivors(0, false); err != nil {
			return err
		}
	}
	if err := v.writeFormat(f); err != nil {
		return fmt.Errorf("disk: update the format file in %s: %w", v.dir, err)
	}
	v.format = f
	return nil
}

// discardAll deletes all segments of a volume that is not in use. It needs no sync, because the next
// list of survivors omits them.
func (v *volume) discardAll(reason error) error {
	v.index.filter(func(slotWord) bool { return false })
	for _, seg := range v.segments.all() {
		_ = seg.close() // the file is about to be deleted
	}
	v.mu.Lock()
	v.segments.clear()
	v.openSegment, v.writeQueue = nil, nil
	v.mu.Unlock()
	deleted, err := v.deleteFiles(segmentSuffix)
	if deleted > 0 {
		v.stats.timesEmptied.Add(1)
		v.log.Warn("disk: directory emptied, because it may hold purged objects", "why", reason)
	}
	return err
}
