package purge

// read.go reads entries back from the segments, for receipts and for peers. Each is checked against the
// checksum in the index, so a damaged entry is never replicated.

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"slices"
	"syscall"
)

// readRawEntries returns the encoded entries of records, up to the first that cannot be read.
func (l *Log) readRawEntries(records []record) (rawEntries [][]byte, err error) {
	for len(rawEntries) < len(records) && err == nil {
		rawEntries, err = l.readEntriesInSegment(records, rawEntries)
	}
	if err != nil {
		l.readFailed(&records[len(rawEntries)], err)
	}
	return rawEntries, err
}

// readEntriesInSegment appends the next entries that share a segment to rawEntries.
func (l *Log) readEntriesInSegment(records []record, rawEntries [][]byte) ([][]byte, error) {
	seg := records[len(rawEntries)].segment
	f, err := l.tuning.fs.open(segmentPath(l.cfg.Dir, seg.sequence))
	if err != nil {
		return rawEntries, err
	}
	defer f.Close()
	for _, r := range records[len(rawEntries):] {
		if r.segment != seg {
			break
		}
		raw := make([]byte, r.length)
		if _, err := f.ReadAt(raw, r.offset); err != nil {
			return rawEntries, err
		}
		if crc32.Checksum(raw, castagnoli) != r.checksum {
			return rawEntries, fmt.Errorf("the entry %w", errDamaged)
		}
		rawEntries = append(rawEntries, raw)
	}
	return rawEntries, nil
}

// readFailed reports a failed read, and stops offering a damaged entry. Peers then get it from
// another node, or purge their caches.
func (l *Log) readFailed(r *record, err error) {
	damaged := slices.ContainsFunc([]error{errDamaged, io.EOF, fs.ErrNotExist, syscall.EIO}, func(target error) bool { return errors.Is(err, target) })
	l.mu.Lock()
	i, found := slices.BinarySearchFunc(l.index, r.order, byOrder)
	isNew := found && !l.index[i].damaged // if not found, the entry was trimmed meanwhile
	if isNew && damaged {
		l.index[i].damaged = true
		l.stopServingToPeers(r, l.firstLocalNumber+uint64(i))
		l.stats.EntriesDamaged.Add(1)
		l.headWritePending.Store(true) // otherwise the next start could mistake the damage for a torn write
	}
	l.mu.Unlock()
	if isNew {
		l.stats.Errors.Add(1)
		l.logger.Error("cannot read an entry of the purge log", "purge", r.id, "file", segmentPath(l.cfg.Dir, r.segment.sequence), "err", err)
	}
}

func (l *Log) readEntry(r *record) (Entry, error) {
	rawEntries, err := l.readRawEntries([]record{*r})
	if err != nil {
		return Entry{}, err
	}
	return decodeEntry(rawEntries[0])
}
