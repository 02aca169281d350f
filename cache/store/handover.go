package store

// handover.go prepares the store for a restart, in the new process and in the old one.

import (
	"context"
	"fmt"

	"golang.org/x/sys/unix"

	"edgecdn/internal/unit"
)

// handoverMemoryBytesMin leaves an old process enough memory for the slices of its last downloads.
const handoverMemoryBytesMin = 64 * unit.MiB

// Preflight returns an error if Open would reject the directories. Another process may be using them.
func Preflight(cfg Config) error {
	var fsys osFS
	var first string
	var seed uint64
	for _, c := range cfg.WithDefaults().Disk {
		err := fsys.mkdir(c.Path)
		if err == nil {
			err = unix.Access(c.Path, unix.R_OK|unix.W_OK|unix.X_OK)
		}
		var f formatFile
		var hasFormat bool
		if err == nil {
			f, hasFormat, err = readFormat(fsys, c.Path)
		}
		switch {
		case err != nil && !isDeviceError(err):
			return fmt.Errorf("store.disk: %s: %w", c.Path, err)
		case hasFormat && first == "":
			first, seed = c.Path, f.seed
		case hasFormat && f.seed != seed:
			return fmt.Errorf("store.disk: %s and %s belong to different stores: empty one of them", first, c.Path)
		}
	}
	return nil
}

// PrepareHandOver writes the lists of survivors for a process that is about to call Preload. Until ctx
// ends, they stay as they are, so no sweep of the disk ends.
func (t *Tiered) PrepareHandOver(ctx context.Context) {
	d := t.disk
	if d == nil || d.lockLists(ctx) != nil {
		return
	}
	for _, v := range d.volumes {
		v.newestAtFreeze.Store(v.newestID())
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
	v.listMu.RLock()
	hasGap := v.pendingDeleteBytes > 0 && v.segments[v.newestAtFreeze.Load()&idMask] == nil
	v.listMu.RUnlock()
	v.files.handedOver.Store(true)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.appendRemovals()
	v.survivorsOutdated = v.survivorsOutdated || hasGap || len(v.pendingRemovals) > 0
	v.closed = true
	if v.openSegment != nil && v.openSegment.size > batchBytes {
		v.backlogBytes += v.openSegment.seal()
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
