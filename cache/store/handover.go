package store

// handover.go prepares the store for a restart, in the new process and in the old one.

import (
	"context"
	"errors"
	"io"
	"path/filepath"

	"edgecdn/internal/unit"
)

// handoverMemoryBytesMin leaves an old process enough memory for the slices of its last downloads.
const handoverMemoryBytesMin = 64 * unit.MiB

// Reserved holds the locks that Reserve has taken, until OpenWith takes them over.
type Reserved struct{ locks map[string]io.Closer } // by directory

// Reserve creates and locks the directories, and returns an error for one that OpenWith must not use.
// inherited lists those that the old process of a restart will unlock.
func Reserve(cfg Config, inherited []string) (_ *Reserved, err error) {
	var fsys osFS
	expected := map[fileID]bool{}
	for _, dir := range inherited {
		if id, err := fsys.identify(dir); err == nil {
			expected[id] = true
		}
	}
	r := &Reserved{map[string]io.Closer{}}
	var formatted []*volume
	for _, c := range cfg.WithDefaults().Disk {
		v := &volume{dir: filepath.Clean(c.Path), tuning: defaultTuning}
		hasFormat, err := v.openDirectory()
		r.locks[v.dir] = v.lock
		if id, _ := fsys.identify(v.dir); errors.Is(err, errInUse) && expected[id] {
			delete(expected, id) // it cannot be locked again under a second name
			v.format, hasFormat, err = readFormat(fsys, v.dir)
		}
		if hasFormat {
			formatted = append(formatted, v)
			err = checkSameStore(formatted)
		}
		if err != nil && !isDeviceError(err) {
			r.Close()
			return nil, err
		}
	}
	return r, nil
}

// take returns the lock of a directory, or nil.
func (r *Reserved) take(dir string) io.Closer {
	if r == nil {
		return nil
	}
	defer delete(r.locks, dir)
	return r.locks[dir]
}

// Close releases the locks that OpenWith has not taken over.
func (r *Reserved) Close() {
	for dir := range r.locks {
		if lock := r.take(dir); lock != nil {
			_ = lock.Close() // nothing depends on its text
		}
	}
}

// PrepareHandOver writes the lists of survivors for a process that is about to call Preload. Until ctx
// ends, they stay as they are, so no sweep of the disk ends.
func (t *Tiered) PrepareHandOver(ctx context.Context) {
	d := t.disk
	if d == nil || d.lockLists(ctx) != nil {
		return
	}
	for _, v := range d.volumes {
		v.newestAtFreeze.Store(v.segments.newestID())
		if err := v.saveSurvivors(0, false); err != nil {
			v.log.Warn("disk: the new process must use the previous list of survivors", "err", err)
		}
	}
	d.listsFrozen.Store(true)
	context.AfterFunc(ctx, d.unlockLists)
}

func (d *Disk) lockLists(ctx context.Context) error {
	select {
	case d.listsLock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (d *Disk) unlockLists() {
	d.listsFrozen.Store(false)
	<-d.listsLock
}

// endLog ends the log for a process that has preloaded it. It seals the open segment, unless that is
// small enough to be scanned quickly.
func (v *volume) endLog() {
	// If a reader keeps an evicted segment, the records that supersede its objects may be deleted already.
	hasGap := v.segments.mayHaveGapSince(v.newestAtFreeze.Load())
	v.files.handedOver.Store(true)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.appendRemovals()
	v.survivorsOutdated = v.survivorsOutdated || hasGap || len(v.pendingRemovals) > 0
	v.closed = true
	if v.openSegment != nil && v.openSegment.size > batchBytes {
		v.backlog.add(holder{}, v.openSegment.seal())
		v.openSegment = nil
	}
}

// HandOver closes the disk tier, so that another process can open it. Open objects stay readable.
// The memory tier shrinks to a quarter in the background, because new connections wait for this call.
func (t *Tiered) HandOver() error {
	budget := unit.Bytes(t.memory.budget.Load())
	smaller := MemoryConfig{Bytes: min(budget, max(budget/4, handoverMemoryBytesMin))}
	defer t.shrinking.Go(func() { _ = t.memory.Apply(smaller) }) // the size is valid
	if t.disk == nil {
		return nil
	}
	return t.disk.Close()
}
