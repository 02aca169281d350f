package purged

// journal.go keeps unswept invalidations across restarts. No request waits for it.
//
// The file is journalMagic followed by little-endian records of 16 bytes: a hash, and an order whose
// top bit marks a whole-slot invalidation. Records need no checksum: a record garbled by a crash either
// matches nothing or causes misses. A first record with order 0 holds the
// swept order in place of a hash. Any other record with order 0 holds the source of the records after it: a host
// in place of the hash, and in the top bit whether they have overflowed.

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"time"

	"edgecdn/internal/durable"
)

const (
	journalMagic = "edge invalid v1\n"
	recordBytes  = 16
	wholeSlotBit = 1 << 63
	// journalWriteInterval is the minimum time between writes, and journalRetryDelay the delay after a
	// failed write.
	journalWriteInterval, journalRetryDelay = 100 * time.Millisecond, 5 * time.Second
	// journalExcessRecordsMax limits both the pending records and the file's excess over twice the
	// unswept records. If either limit is exceeded, the file is rewritten from the table.
	journalExcessRecordsMax = 1 << 16
)

// A Journal saves a Table's invalidations in a file.
type Journal struct {
	path  string
	table *Table
	wake  chan struct{}

	// Guarded by generations.mu.
	pendingInvalidations []invalidation
	pendingIncomplete    bool // pendingInvalidations lacks some unsaved invalidations

	unreadable  bool
	sweptOrder  uint64 // the order up to which the file omits invalidations
	recordCount int64  // number of records in the file
	canAppend   bool   // this process has written the file completely
	closed      bool
}

// OpenJournal reapplies the invalidations in a file, which need not exist. If it is unreadable,
// everything stored is invalidated. Call it after SetBootNumber and before serving.
func (t *Table) OpenJournal(path string) *Journal {
	g := &t.purges
	j := &Journal{path: path, table: t, wake: make(chan struct{}, 1)}
	saved, err := readJournal(path)
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.order.Load()
	if err != nil {
		t.log.Error("cache: cannot read the saved invalidations, so everything stored is invalidated", "file", path, "err", err)
		for i := range uint64(overflowSlots) {
			saved = append(saved, invalidation{hash: i << (64 - overflowBits), order: now, wholeSlot: true})
		}
		j.pendingIncomplete, j.unreadable = true, true
		signal(j.wake)
	}
	if len(saved) > 0 && saved[0].order == 0 {
		if j.sweptOrder, saved = saved[0].hash, saved[1:]; j.sweptOrder > now { // from a lost or restored purge log
			j.sweptOrder, j.pendingIncomplete = 0, true
			signal(j.wake)
		}
	}
	for _, e := range saved {
		if e.order != 0 && e.order <= now { // a later order is garbled, or from a lost purge log whose store was emptied
			g.invalidations.record(e, 0)
		}
	}
	j.recordCount = int64(len(saved))
	g.invalidations.journal = j
	g.invalidations.journalOK.Store(true)
	return j
}

// Unreadable reports whether OpenJournal could not read the file.
func (j *Journal) Unreadable() bool { return j.unreadable }

// SweptOrder returns the order up to which earlier runs have swept purges and invalidations. A cache
// directory that was not swept that far must be emptied. Call it before Run.
func (j *Journal) SweptOrder() uint64 { return j.sweptOrder }

func readJournal(path string) (all []invalidation, err error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	b, ok := bytes.CutPrefix(b, []byte(journalMagic))
	if !ok {
		return nil, errors.New("the file is corrupt or from a newer release")
	}
	var from source
	for ; len(b) >= recordBytes; b = b[recordBytes:] {
		order := binary.LittleEndian.Uint64(b[8:])
		e := invalidation{binary.LittleEndian.Uint64(b), order &^ wholeSlotBit, order&wholeSlotBit != 0, from}
		if e.order == 0 && len(all) > 0 {
			from = source{host: e.hash, overflowed: e.wholeSlot}
			continue
		}
		all = append(all, e)
	}
	return all, nil
}

func appendRecords(b []byte, all []invalidation) []byte {
	for i, e := range all {
		if i == 0 || e.source != all[i-1].source {
			b = appendRecord(b, e.host, 0, e.overflowed)
		}
		b = appendRecord(b, e.hash, e.order, e.wholeSlot)
	}
	return b
}

func appendRecord(b []byte, hash, order uint64, topBit bool) []byte {
	if topBit {
		order |= wholeSlotBit
	}
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, hash), order)
}

// add queues an invalidation. The caller holds generations.mu.
func (j *Journal) add(e invalidation) {
	if len(j.pendingInvalidations) < journalExcessRecordsMax {
		j.pendingInvalidations = append(j.pendingInvalidations, e)
	} else {
		j.pendingIncomplete = true
	}
	signal(j.wake)
}

// Run saves invalidations until ctx ends.
func (j *Journal) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-j.wake:
		}
		pause := journalWriteInterval
		if !j.save(journalExcessRecordsMax) {
			pause = journalRetryDelay
			signal(j.wake)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause):
		}
	}
}

// Close saves the pending invalidations. Call it after Run has returned. Further calls do nothing,
// since the file may then belong to another process.
func (j *Journal) Close() {
	if !j.closed {
		j.closed = true
		j.table.invalidateSpared()
		j.save(0)
	}
}

// save writes the pending invalidations to disk, and reports whether it succeeded. It normally appends
// them. It rewrites the whole file if appending is not enough or not safe, if a sweep has completed, or
// if the file has grown to more than 2*n+slack records, where n is the number of entries in the main
// table.
func (j *Journal) save(slack int64) bool {
	g := &j.table.purges
	g.mu.Lock()
	all := j.pendingInvalidations
	rewrite := j.pendingIncomplete || g.sweptOrder.Load() > j.sweptOrder || len(all) > 0 && !j.canAppend || j.recordCount > 2*g.invalidations.entryCount.Load()+slack
	if rewrite {
		j.sweptOrder = max(j.sweptOrder, g.sweptOrder.Load())
		all = g.invalidations.listUnswept(g.sweptOrder.Load())
	}
	j.pendingInvalidations, j.pendingIncomplete = nil, false
	g.mu.Unlock()

	var err error
	if rewrite {
		head := appendRecord([]byte(journalMagic), j.sweptOrder, 0, false)
		err = durable.WriteFile(j.path, appendRecords(head, all), 0o600)
		j.recordCount, j.canAppend = 0, true
	} else if len(all) > 0 {
		err = appendSynced(j.path, appendRecords(nil, all))
	}
	j.recordCount += int64(len(all))
	if worked := g.invalidations.journalOK.Swap(err == nil); err != nil {
		g.mu.Lock()
		j.pendingIncomplete = true
		g.mu.Unlock()
		if g.stats.InvalidUnsaved.Add(1); worked || j.closed {
			j.table.log.Error("cache: cannot save invalidations, so a restart may undo them", "file", j.path, "err", err)
		}
	}
	return err == nil
}

func appendSynced(path string, b []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Sync(), f.Close())
}
