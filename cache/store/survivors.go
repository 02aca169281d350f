package store

// survivors.go keeps each directory's list of survivors: the records that may be loaded at startup.
//
// A record is used only if it is in the list, or if it was appended after the list was written. Such a
// record was checked against the purges when it was appended. So a lost, damaged or outdated segment
// loses its own objects, but never restores a purged one. Claim empties a directory whose list is
// missing or too old.
//
// The file contains the purge log's incarnation (16 bytes); then, as uvarints, the directory's ID, the
// order, the boot of a clean shutdown, the end, and the differences between the sorted positions; and a
// CRC-32C of all that.

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"slices"
)

const survivorListFileName = "survivors"

var errSurvivorListInvalid = errors.New("the list of survivors is missing or damaged")

// survivorList is a decoded list. The zero value allows every record.
type survivorList struct {
	valid bool
	order uint64 // no purge up to this order matches a listed object
	// cleanShutdown is set if the last shutdown wrote the list, after a sync. A listed record that is
	// missing then indicates damage.
	cleanShutdown bool
	nextPosition  uint64   // the position of the next record
	positions     []uint64 // sorted positions of the live records before nextPosition
}

// readSurvivors returns the list of a directory, or the zero value if it has no intact one.
func readSurvivors(fsys filesystem, dir string, f formatFile) (survivorList, error) {
	b, err := fsys.readFile(filepath.Join(dir, survivorListFileName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return survivorList{}, fmt.Errorf("disk: read the list of survivors: %w: %w", errDirectoryUnusable, err)
	}
	n := len(b) - crc32.Size
	if f.legacy || n < len(f.incarnation) || [16]byte(b) != f.incarnation ||
		crc32.Checksum(b[:n], castagnoli) != binary.LittleEndian.Uint32(b[n:]) {
		return survivorList{}, nil
	}
	all := make([]uint64, 0, n)
	for b = b[len(f.incarnation):n]; len(b) > 0; {
		value, size := binary.Uvarint(b)
		if size <= 0 {
			return survivorList{}, nil
		}
		all, b = append(all, value), b[size:]
	}
	if len(all) < 4 || all[0] != f.id {
		return survivorList{}, nil
	}
	s := survivorList{valid: true, order: all[1], cleanShutdown: all[2] != 0 && all[2] == f.boot, nextPosition: all[3], positions: all[4:]}
	for i := 1; i < len(s.positions); i++ {
		s.positions[i] += s.positions[i-1]
	}
	return s, nil
}

// forSegment returns the part of the list that covers one segment.
func (s survivorList) forSegment(id uint64) survivorList {
	from, _ := slices.BinarySearch(s.positions, positionOf(id, 0))
	to, _ := slices.BinarySearch(s.positions, positionOf(id+1, 0))
	s.positions = s.positions[from:to]
	return s
}

// allows reports whether a record may be loaded. Call it with ascending positions: it drops those that
// it has passed.
func (s *survivorList) allows(position uint64) bool {
	for len(s.positions) > 0 && s.positions[0] < position {
		s.positions = s.positions[1:]
	}
	return position >= s.nextPosition || (len(s.positions) > 0 && s.positions[0] == position)
}

// checkSegment returns an error if a segment has lost records since a clean shutdown. After a crash,
// such a loss is normal.
func (s survivorList) checkSegment(l loadedSegment) error {
	if !s.cleanShutdown {
		return nil
	}
	s = s.forSegment(l.seg.id)
	missing, rest := len(s.positions), s
	for _, e := range l.entries {
		if at := positionOf(l.seg.id, e.unit()); at < s.nextPosition && rest.allows(at) {
			missing--
		}
	}
	if missing > 0 || l.hasTornTail {
		return fmt.Errorf("changed after a clean stop: %d of %d live records are lost", missing, len(s.positions))
	}
	return nil
}

// saveSurvivors records that no purge up to order matches an object in the index, and writes the
// index's records as the list of survivors. stopped means that everything is synced and nothing more
// will be appended.
func (v *volume) saveSurvivors(order uint64, stopped bool) error {
	v.saveMu.Lock()
	defer v.saveMu.Unlock()
	v.sweptOrder = max(v.sweptOrder, order)
	if !v.survivorsFormat.hasClaim {
		return nil
	}
	// If the path now leads to another directory, write nothing. Claim empties the original one if its
	// list is too old.
	if f, _, err := readFormat(v.tuning.fs, v.dir); err != nil || f.id != v.survivorsFormat.id {
		return err
	}
	v.mu.Lock()
	last := v.segments.newestID()
	end := positionOf(last+1, 0)
	if v.openSegment != nil {
		end = positionOf(last, 0) + uint64(v.openSegment.size/unitBytes)
	}
	v.mu.Unlock()
	v.unindexVanished()
	objects, pieces, _ := v.index.sizes()
	live := make([]uint64, 0, objects+pieces)
	v.index.filter(func(w slotWord) bool {
		// Newer segments may have been added meanwhile. The margin of idMask/2 keeps
		// fullPosition from mistaking their IDs for old ones.
		if at := fullPosition(last+idMask/2, w.pos()); at < end {
			live = append(live, at)
		}
		return true
	})
	slices.Sort(live)
	b, previous, boot := slices.Clone(v.survivorsFormat.incarnation[:]), uint64(0), uint64(0)
	if stopped {
		boot = v.survivorsFormat.boot
	}
	for _, field := range [...]uint64{v.survivorsFormat.id, v.sweptOrder, boot, end} {
		b = binary.AppendUvarint(b, field)
	}
	for _, at := range live {
		b, previous = binary.AppendUvarint(b, at-previous), at
	}
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	if err := v.tuning.fs.replaceFile(filepath.Join(v.dir, survivorListFileName), b); err != nil {
		v.stats.writeErrors.Add(1)
		return fmt.Errorf("disk: write the list of survivors: %w", err)
	}
	return nil
}

// setSurvivorsFormat sets the directory ID and claim that are written into lists of survivors. The zero
// format disables the lists.
func (v *volume) setSurvivorsFormat(f formatFile) {
	v.saveMu.Lock()
	defer v.saveMu.Unlock()
	v.survivorsFormat = f
}
