package store

import (
	"errors"
	"fmt"
)

// Claiming: a directory's objects may be served only if every purge that could concern them is either in
// its list of survivors or still replayed by the log. Each directory is marked with the purge log that it was
// filled under, and with the last start at which it took part.

// claim is the mark of a directory, in its format file.
type claim struct {
	set         bool
	incarnation [16]byte // of the purge log
	boot        uint64   // the last start with it
}

func (c claim) encode(b []byte) []byte {
	if !c.set {
		return b
	}
	return fmt.Appendf(b, "purges %x\nboot %d\n", c.incarnation, c.boot)
}

// Claim ties the store to a purge log at its start number boot, and empties the directories that may hold
// purged objects. Purges up to the order swept are not replayed; dropped is the last start at which that
// order rose. Call it after Open and before Run or any use. emptied reports whether objects were lost. After
// an error nothing may be served from the store.
func (t *Tiered) Claim(incarnation [16]byte, boot, lastSweptBoot, swept uint64) (emptied bool, err error) {
	if t.disk == nil {
		return false, nil
	}
	c := claim{true, incarnation, boot}
	t.disk.claim = c
	for _, v := range t.disk.volumes {
		v.sweptOrder = swept
		if v.unavailable { // it begins empty, if it comes back
			continue
		}
		reason := v.checkClaim(c, lastSweptBoot, swept)
		if reason != nil {
			emptied = emptied || v.segmentCount() > 0
			err = v.discardAll(reason)
		} else {
			v.sweptOrder = max(swept, v.startupSurvivors.order)
		}
		if err == nil {
			err = v.writeClaim(c, reason != nil || v.format.legacy)
		}
		if reason == nil && isDeviceError(err) {
			// Its objects may be served; a later start will think that it missed this one.
			v.log.Warn("disk: cannot update the directory's format file; a later start may empty the directory", "err", err)
			err = nil
		}
		if err = v.markUnavailable(err); err != nil {
			return emptied, err
		}
	}
	return emptied, nil
}

// distrust returns why the directory may hold purged objects, or nil.
func (v *volume) checkClaim(c claim, lastSweptBoot, swept uint64) error {
	switch was := v.format; {
	case !was.set:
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
		return errSurvivors
	}
	return nil
}

// mark durably notes under which log the directory is filled. With list, it first writes a list of survivors.
func (v *volume) writeClaim(c claim, withSurvivors bool) error {
	f := format{seed: v.format.seed, id: v.format.id, claim: c}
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

// empty deletes all segments of a volume that is not in use. It needs no sync: the next list omits them.
func (v *volume) discardAll(reason error) error {
	v.index.filter(func(slotWord) bool { return false })
	for _, seg := range v.allSegments() {
		_ = seg.close() // its content is not used
	}
	v.mu.Lock()
	v.listMu.Lock()
	clear(v.segments)
	v.open, v.queue, v.segmentsByAge, v.charged = nil, nil, nil, 0
	v.listMu.Unlock()
	v.mu.Unlock()
	deleted, err := v.deleteFiles(segmentSuffix)
	if deleted > 0 {
		v.stats.emptied.Add(1)
		v.log.Warn("disk: directory emptied, because it may hold purged objects", "why", reason)
	}
	return err
}
