package purge

// read.go reads entries back from the segments, for receipts and for peers. Each is checked
// against the checksum in the index, so damage stays on its node.

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"slices"
	"syscall"
)

// readCodes returns the encoded entries of records, up to the first that cannot be read.
func (l *Log) readCodes(records []record) (codes [][]byte, err error) {
	for len(codes) < len(records) && err == nil {
		codes, err = l.readRun(records, codes)
	}
	if err != nil {
		l.readFailed(&records[len(codes)], err)
	}
	return codes, err
}

// readRun extends codes by the next records that share a segment.
func (l *Log) readRun(records []record, codes [][]byte) ([][]byte, error) {
	in := records[len(codes)].segment
	f, err := l.t.fs.open(segmentPath(l.cfg.Dir, in.sequence))
	if err != nil {
		return codes, err
	}
	defer f.Close()
	for _, r := range records[len(codes):] {
		if r.segment != in {
			break
		}
		code := make([]byte, r.length)
		if _, err := f.ReadAt(code, r.offset); err != nil {
			return codes, err
		}
		if crc32.Checksum(code, castagnoli) != r.sum {
			return codes, fmt.Errorf("the entry %w", errDamaged)
		}
		codes = append(codes, code)
	}
	return codes, nil
}

// readFailed reports a failed read, and stops offering a damaged entry. Peers then get it from
// another node, or purge their caches.
func (l *Log) readFailed(r *record, err error) {
	damaged := slices.ContainsFunc([]error{errDamaged, io.EOF, fs.ErrNotExist, syscall.EIO}, func(is error) bool { return errors.Is(err, is) })
	l.mu.Lock()
	i, found := slices.BinarySearchFunc(l.index, r.order, byOrder)
	isNew := found && !l.index[i].damaged // not found: it has left the log meanwhile
	if isNew && damaged {
		l.index[i].damaged = true
		l.withdraw(r, l.base+uint64(i))
		l.stats.EntriesDamaged.Add(1)
		l.headDue.Store(true) // or the next start could take the damage for an incomplete write
	}
	l.mu.Unlock()
	if isNew {
		l.stats.Errors.Add(1)
		l.log.Error("cannot read an entry of the purge log", "purge", r.id, "file", segmentPath(l.cfg.Dir, r.segment.sequence), "err", err)
	}
}

func (l *Log) readEntry(r *record) (Entry, error) {
	codes, err := l.readCodes([]record{*r})
	if err != nil {
		return Entry{}, err
	}
	return decodeEntry(codes[0])
}
