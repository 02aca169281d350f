package purge

// kept.go keeps one site's flood of purges from expiring the receipts and idempotency keys of the others.
//
// The log is trimmed by whole segments. Before a segment is removed, the receipts of the senders and hosts that take
// little of the log are copied to the file "receipts". Their purges are swept, so nothing is replayed or replicated
// from that file, and its loss costs only those receipts and keys.

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"time"

	"edgecdn/internal/share"
)

const (
	keptName, keptTemporaryName = "receipts", "receipts.new"
	// keptFieldsBytes is the most that a receipt takes in the file besides its entry.
	keptFieldsBytes = 48
)

// keptReceipt is a swept purge whose segment has been removed.
type keptReceipt struct {
	record              // without a location
	rawEntry     []byte // with at most receiptTargetsMax targets
	targetsTotal int
	key          [16]byte
	fingerprint  [16]byte
}

func newKeptReceipt(r record, e Entry) *keptReceipt {
	k := &keptReceipt{record: r, targetsTotal: len(e.Purges), key: e.Key, fingerprint: e.Fingerprint}
	k.segment = nil
	e.Purges = e.Purges[:min(len(e.Purges), receiptTargetsMax)]
	k.rawEntry = appendEntry(nil, &e)
	return k
}

func (k *keptReceipt) bytes() int { return keptFieldsBytes + len(k.rawEntry) }

// keptReceipts precede all entries of the log. Only Run replaces them, under Log.mu.
type keptReceipts struct {
	all   []*keptReceipt // oldest first
	byID  map[ID]int
	byKey map[[16]byte]*keptReceipt
}

func indexKept(all []*keptReceipt) keptReceipts {
	kept := keptReceipts{all: all, byID: make(map[ID]int, len(all)), byKey: map[[16]byte]*keptReceipt{}}
	for i, k := range all {
		kept.byID[k.id] = i
		if k.key != [16]byte{} {
			kept.byKey[k.key] = k
		}
	}
	return kept
}

// keyUse returns the use of an idempotency key after a time, or nil.
func (kept *keptReceipts) keyUse(key [16]byte, after time.Time) *keyUse {
	k := kept.byKey[key]
	if k == nil || k.time < after.UnixMilli() {
		return nil
	}
	return &keyUse{fingerprint: k.fingerprint, id: k.id, time: k.time}
}

// keptReceipt returns the receipt of a purge that has left the log.
func (l *Log) keptReceipt(id ID) (Receipt, bool) {
	l.mu.Lock()
	kept := l.kept
	l.mu.Unlock()
	i, ok := kept.byID[id]
	if !ok {
		return Receipt{}, false
	}
	return l.receiptOfKept(kept.all[i]), true
}

// receiptOfKept needs no lock, because the purge is swept.
func (l *Log) receiptOfKept(k *keptReceipt) Receipt {
	e, _ := decodeEntry(k.rawEntry) // it was decoded before
	r := l.receipt(&k.record, e)
	if r.TargetsTotal > 0 {
		r.TargetsTotal = k.targetsTotal
	}
	return r
}

// A census sums the space that each sender and each host takes.
type census struct{ bySender, byHost map[uint64]int }

func newCensus() census { return census{map[uint64]int{}, map[uint64]int{}} }

func (c census) add(h share.Holder[uint64], space int) {
	c.bySender[h.Client] += space
	c.byHost[h.Group] += space
}

// held is the space of a purge's sender plus that of its host.
func (c census) held(h share.Holder[uint64]) int { return c.bySender[h.Client] + c.byHost[h.Group] }

// isAmongLargest reports whether h holds nearly as much as the largest holder. A flooding sender's other hosts,
// and a flooded host's other senders, hold about half as much.
func (c census) isAmongLargest(h share.Holder[uint64], largest int) bool {
	return 4*c.held(h) > 3*largest
}

// recordsToKeep returns those of the log's first records that have not expired, and are not of its largest holders.
// Only Run calls it.
func (l *Log) recordsToKeep(entries int, expiredBefore int64) (wanted []record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := newCensus()
	for i := range l.index {
		c.add(l.index[i].usage.holder, 1+l.index[i].length/unitBytes)
	}
	largest := 0
	for i := range l.index {
		largest = max(largest, c.held(l.index[i].usage.holder))
	}
	for _, r := range l.index[:entries] {
		if r.time >= expiredBefore && !c.isAmongLargest(r.usage.holder, largest) {
			wanted = append(wanted, r)
		}
	}
	return wanted
}

// keepReceipts returns the kept receipts for the time after the oldest segment's removal, and saves them. An error
// does not stop that removal, which may free the space for the next attempt.
func (l *Log) keepReceipts(oldest *segment, entries int) keptReceipts {
	expiredBefore := time.Now().Add(-l.tuning.receiptTTL).UnixMilli()
	added, readErr := l.readKept(oldest, l.recordsToKeep(entries, expiredBefore))
	// After a crash, a receipt may be both kept and still in the log.
	added = slices.DeleteFunc(added, func(k *keptReceipt) bool {
		_, isKept := l.kept.byID[k.id]
		return isKept
	})
	all := slices.DeleteFunc(slices.Clone(l.kept.all), func(k *keptReceipt) bool { return k.time < expiredBefore })
	kept := l.kept
	if len(added) > 0 || len(all) < len(kept.all) {
		all = append(all, added...)
		fitting := fitKept(all, l.tuning.keptBytesMax)
		l.stats.ReceiptsEarly.Add(uint64(len(all) - len(fitting)))
		kept = indexKept(fitting)
		l.keptIsUnsaved = true
	}
	if err := errors.Join(readErr, l.saveKept(kept.all)); err != nil {
		l.stats.Errors.Add(1)
		l.logger.Warn("purge: cannot keep older receipts", "err", err)
	}
	return kept
}

// readKept reads records of one segment, except the damaged ones.
func (l *Log) readKept(s *segment, records []record) (all []*keptReceipt, err error) {
	if len(records) == 0 {
		return nil, nil
	}
	data, err := l.readSegment(s.sequence)
	if err != nil {
		return nil, err
	}
	for _, r := range records {
		raw := data[min(r.offset, int64(len(data))):]
		raw = raw[:min(r.length, len(raw))]
		e, decodeErr := decodeEntry(raw)
		if decodeErr != nil || crc32.Checksum(raw, castagnoli) != r.checksum {
			err = fmt.Errorf("%s %w", segmentName(s.sequence), errDamaged)
			continue
		}
		all = append(all, newKeptReceipt(r, e))
	}
	return all, err
}

// fitKept drops the oldest receipts of the largest holders, until the others fit in limit bytes.
func fitKept(all []*keptReceipt, limit int) []*keptReceipt {
	c, total := newCensus(), 0
	for _, k := range all {
		c.add(k.usage.holder, k.bytes())
		total += k.bytes()
	}
	for total > limit {
		largest := 0
		for _, k := range all {
			largest = max(largest, c.held(k.usage.holder))
		}
		all = slices.DeleteFunc(all, func(k *keptReceipt) bool {
			if total <= limit || !c.isAmongLargest(k.usage.holder, largest) {
				return false
			}
			c.add(k.usage.holder, -k.bytes())
			total -= k.bytes()
			return true
		})
	}
	return all
}

// saveKept replaces the file, unless it is up to date.
func (l *Log) saveKept(all []*keptReceipt) error {
	if !l.keptIsUnsaved {
		return nil
	}
	temporary := filepath.Join(l.cfg.Dir, keptTemporaryName)
	f, err := l.tuning.fs.create(temporary)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(encodeKept(all, l.Incarnation()), 0); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, l.tuning.fs.remove(temporary))
	}
	if err := l.tuning.fs.rename(temporary, filepath.Join(l.cfg.Dir, keptName)); err != nil {
		return err
	}
	err = l.tuning.fs.syncDir(l.cfg.Dir)
	l.keptIsUnsaved = err != nil
	return err
}

// loadKept reads the file. A file that is damaged, or belongs to a lost log, is ignored.
func (l *Log) loadKept() {
	f, err := l.tuning.fs.open(filepath.Join(l.cfg.Dir, keptName))
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	var all []*keptReceipt
	if err == nil {
		defer f.Close()
		data, _ := io.ReadAll(io.NewSectionReader(f, 0, frameHeaderBytes+frameBytesMax)) // the checksum detects a failed read
		all, err = decodeKept(data, l.Incarnation())
	}
	if err != nil {
		l.keptIsUnsaved = true
		l.stats.Errors.Add(1)
		l.logger.Warn("purge: cannot read older receipts", "file", filepath.Join(l.cfg.Dir, keptName), "err", err)
	}
	l.kept = indexKept(all)
}

// encodeKept returns the file, which is one frame. Each receipt is:
//
//	length, entry, count of targets, applied u64, swept u64 (Unix ms), counts known u8, in memory, on disk
//
// Numbers without a size are uvarints.
func encodeKept(all []*keptReceipt, log Incarnation) []byte {
	b := beginFrame(nil, frameKept)
	for _, k := range all {
		b = append(binary.AppendUvarint(b, uint64(len(k.rawEntry))), k.rawEntry...)
		b = binary.AppendUvarint(b, uint64(k.targetsTotal))
		b = binary.LittleEndian.AppendUint64(b, uint64(k.appliedAt))
		b = binary.LittleEndian.AppendUint64(b, uint64(k.sweptAt))
		countsKnown := byte(0)
		if k.countsKnown {
			countsKnown = 1
		}
		b = binary.AppendUvarint(append(b, countsKnown), k.memoryMatches)
		b = binary.AppendUvarint(b, k.diskMatches)
	}
	finishFrame(b, log, 0)
	return b
}

func decodeKept(data []byte, log Incarnation) (all []*keptReceipt, err error) {
	payload, ok := frameAt(data, log, 0)
	if !ok || payload[0] != frameKept {
		return nil, fmt.Errorf("the file %w, or belongs to another log", errDamaged)
	}
	for d := (decoder{rest: payload[1:]}); len(d.rest) > 0; {
		raw := d.readBytes(d.uvarint(EntryBytesMax))
		e, err := decodeEntry(raw)
		if err != nil {
			return nil, err
		}
		k := newKeptReceipt(record{id: e.ID, source: e.Source, order: e.Order, time: e.Time.UnixMilli()}, e)
		k.usage = usageOf(&e, len(raw))
		k.targetsTotal = int(d.uvarint(purgesMax))
		k.appliedAt = int64(d.uint64())
		k.sweptAt = int64(d.uint64())
		k.countsKnown = d.byte() == 1
		k.memoryMatches = d.uvarint(math.MaxInt64)
		k.diskMatches = d.uvarint(math.MaxInt64)
		if d.failed || k.sweptAt == 0 {
			return nil, fmt.Errorf("the file %w", errDamaged)
		}
		all = append(all, k)
	}
	return all, nil
}
