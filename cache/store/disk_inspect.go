package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
)

// This file examines a store that no process is using, without changing it.

// Inspection summarises a directory of a stopped store.
type Inspection struct {
	Path          string
	Segments      int   // segment files
	Objects       int   // objects that startup would load
	Slices        int   // slices of large objects
	Bytes         int64 // total size of the segment files
	LiveBytes     int64 // size of the records that startup would load
	Unsealed      int   // segments without a table: the last one, or others after a crash
	TornBytes     int64 // incomplete writes at the ends of those segments
	BadSegments   int   // files that are damaged, missing or unreadable
	FormatVersion int
}

// Damage describes a corrupt record or file.
type Damage struct {
	Segment string // name of the segment file, format file or list of survivors
	Offset  int64  // offset of the record in the file
	Key     string // the object's key; empty for a damaged head or a slice
	Err     error
}

// ListedObject is an object in a stopped store. The slices of a large object may be missing.
type ListedObject struct {
	Key  string
	Meta Meta
}

// offlineDir is a directory of a stopped store, opened for inspection.
type offlineDir struct {
	lock         io.Closer
	index        *diskIndex
	segments     []loadedSegment
	survivorList survivorList
	damage       []Damage // damage to the format file or the list of survivors
}

// Inspect summarises the directory of a stopped store. If the directory is in use, the error names the
// process.
func Inspect(dir string) (Inspection, error) {
	s, err := openOffline(osFS{}, dir)
	if err != nil {
		return Inspection{}, err
	}
	i := Inspection{Path: dir, Segments: len(s.segments), FormatVersion: formatVersion}
	for _, l := range s.segments {
		i.Bytes += l.seg.size
		switch {
		case l.err != nil, s.survivorList.checkSegment(l) != nil:
			i.BadSegments++
		case !l.sealed:
			i.Unsealed++
			i.TornBytes += l.seg.size - l.end
		}
	}
	i.Objects, i.Slices, _ = s.index.sizes()
	i.LiveBytes = s.liveBytes()
	return i, s.close()
}

// List calls yield for each object in the directory of a stopped store, oldest
// record first, until it returns false.
func List(dir string, yield func(ListedObject) bool) error {
	s, err := openOffline(osFS{}, dir)
	if err != nil {
		return err
	}
	err = s.forEachLiveRecord(func(n int, e tableEntry) (bool, error) {
		p, rest, _ := e.readHead(s.segments[n].seg, s.segments[n].seg.id)
		h, err := decodeObject(p, rest) // fails for slices, and for damage, which Verify reports
		return err != nil || yield(ListedObject{h.key, h.meta}), nil
	})
	return errors.Join(err, s.close())
}

// Verify reads every record that startup would load from the directory of a stopped store. It calls
// damaged for each corrupt record and unreadable file, and periodically calls progress with the bytes
// done and the total. If ctx ends, it returns ctx's error.
func Verify(ctx context.Context, dir string, progress func(done, total int64), damaged func(Damage)) error {
	s, err := openOffline(osFS{}, dir)
	if err != nil {
		return err
	}
	var done, reported int64
	total := s.liveBytes()
	for _, d := range s.damage {
		damaged(d)
	}
	for _, l := range s.segments {
		if err := cmp.Or(l.err, s.survivorList.checkSegment(l)); err != nil {
			damaged(Damage{Segment: filepath.Base(l.seg.path), Offset: l.end, Err: err})
		}
		for _, e := range l.corruptEntries {
			damaged(Damage{Segment: filepath.Base(l.seg.path), Offset: int64(e.unit()) * unitBytes, Err: errChecksum})
		}
	}
	progress(0, total)
	err = s.forEachLiveRecord(func(n int, e tableEntry) (bool, error) {
		if key, err := s.verify(n, e); err != nil {
			damaged(Damage{segmentName(s.segments[n].seg.id), int64(e.unit()) * unitBytes, key, err})
		}
		done += int64(e.units()) * unitBytes
		if done-reported >= segmentMax || done == total {
			reported = done
			progress(done, total)
		}
		return true, ctx.Err()
	})
	return errors.Join(err, s.close())
}

func openOffline(fsys filesystem, dir string) (*offlineDir, error) {
	f, ok, err := readFormat(fsys, dir)
	if err != nil {
		return nil, err
	}
	names, _ := fsys.list(dir) // listSegments reports an error
	if !ok && !slices.ContainsFunc(names, isCacheFile) {
		return nil, fmt.Errorf("disk: %s is not an edge cache directory: it has no %s file", dir, formatName)
	}
	lock, err := lockDirectory(fsys, dir)
	if err != nil {
		return nil, err
	}
	ids, list, err := listSegments(fsys, dir, f)
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	s := &offlineDir{lock: lock, survivorList: list}
	if !ok || !f.hasClaim && slices.Contains(names, survivorListFileName) {
		s.damage = []Damage{{Segment: formatName, Err: errFormat}}
	} else if f.hasClaim && !f.legacy && !list.valid {
		s.damage = []Damage{{Segment: survivorListFileName, Err: errSurvivorListInvalid}}
	}
	entries := 0
	for _, id := range ids {
		l := loadSegment(fsys, new(openFiles), dir, id)
		s.segments = append(s.segments, l)
		entries += len(l.entries)
	}
	s.index = newDiskIndex(int64(2*entries) + 1024)
	for _, l := range s.segments {
		if s.damage == nil { // otherwise startup empties the directory
			replayLog(s.index, ids[len(ids)-1], l, list)
		}
	}
	return s, nil
}

func (s *offlineDir) close() error {
	errs := []error{s.lock.Close()}
	for _, l := range s.segments {
		errs = append(errs, l.seg.close())
	}
	return errors.Join(errs...)
}

// isLiveRecord reports whether startup would load the record.
func (s *offlineDir) isLiveRecord(l *loadedSegment, e tableEntry) bool {
	word := s.index.get(e.fingerprint)
	return word != 0 && word.pos() == positionOf(l.seg.id, e.unit())&positionMax
}

func (s *offlineDir) liveBytes() (total int64) {
	for i := range s.segments {
		for _, e := range s.segments[i].entries {
			if s.isLiveRecord(&s.segments[i], e) {
				total += int64(e.units()) * unitBytes
			}
		}
	}
	return total
}

// forEachLiveRecord calls f for the live records, oldest first, until it returns false.
func (s *offlineDir) forEachLiveRecord(f func(segment int, e tableEntry) (bool, error)) error {
	for n := range s.segments {
		l := &s.segments[n]
		for _, e := range l.entries {
			if !s.isLiveRecord(l, e) {
				continue
			}
			if more, err := f(n, e); err != nil || !more {
				return err
			}
		}
		if err := l.seg.close(); err != nil {
			return err
		}
	}
	return nil
}

// verify checks one record and its body, which may be in another record.
func (s *offlineDir) verify(n int, e tableEntry) (key string, err error) {
	seg := s.segments[n].seg
	p, rest, err := e.readHead(seg, seg.id)
	if err != nil {
		return "", err
	}
	_, sums, err := fingerprintAndSums(p, rest)
	off, length := int64(e.unit())*unitBytes+int64(p.headBytes), p.bodyBytes
	if h, err := decodeObject(p, rest); err == nil {
		if key = h.key; h.flags&flagExternalBody != 0 {
			i, ok := slices.BinarySearchFunc(s.segments, h.bodyAddress>>addressBits, func(l loadedSegment, id uint64) int { return cmp.Compare(l.seg.id, id) })
			if !ok {
				return key, fmt.Errorf("disk: the body's segment is missing: %w", ErrNotFound)
			}
			seg, off, length, sums = s.segments[i].seg, int64(h.bodyAddress&(1<<addressBits-1)), int(h.meta.Length), h.checksums
		}
	}
	if err == nil && !bodyIsIntact(seg, off, length, sums) {
		err = errChecksum
	}
	return key, err
}
