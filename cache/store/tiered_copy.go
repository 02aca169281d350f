package store

// tiered_copy.go copies objects from memory to disk, in the background.

import (
	"context"
	"time"
)

// A queuedCopy is an object that waits to be copied to disk, or the place of a caller of AwaitCopies.
type queuedCopy struct {
	object      *object
	origin      uint16        // Meta.Origin when the object was queued
	pinnedBytes int           // its size if the queue holds a reference, otherwise 0
	forced      bool          // see CopyToDisk
	reached     chan struct{} // set instead of object; closed when the copies before it have ended
}

func newQueuedCopy(o *object) queuedCopy {
	return queuedCopy{object: o, origin: o.record.Load().meta.Origin}
}

// CopyToDisk queues a copy of the object under key if memory has it, even if it is MemoryOnly or the disk has not
// admitted it. It is for a small object without which one on disk cannot be found.
func (t *Tiered) CopyToDisk(key Key) {
	if o := t.memory.index.find(key); o != nil && t.disk != nil {
		c := t.pin(o)
		c.forced = true
		t.queueCopy(c)
	}
}

// AwaitCopies waits until the copies that are queued now have ended, for at most fillSpaceTimeout.
func (t *Tiered) AwaitCopies(ctx context.Context) {
	if t.stats.copiesPending.Load() == 0 {
		return
	}
	timeout := time.NewTimer(fillSpaceTimeout)
	defer timeout.Stop()
	place := queuedCopy{reached: make(chan struct{})}
	for queue := t.copyQueue; ; {
		select {
		case queue <- place:
			queue = nil
		case <-place.reached:
			return
		case <-ctx.Done():
			return
		case <-timeout.C:
			t.stats.copyTimeouts.Add(1)
			return
		}
	}
}

// pin keeps a new object from being evicted before it is copied, which would cost another origin
// request. If the disk falls behind, the queue pins no more than the origin's share.
func (t *Tiered) pin(o *object) queuedCopy {
	c := newQueuedCopy(o)
	record := o.record.Load()
	size := int(record.meta.Length + record.chargedBytes)
	if !t.pinnedBytes.take(c.origin, size, int(t.memory.budget.Load()/pinnedBudgetDivisor)) {
		return c
	}
	if !o.acquire() {
		t.pinnedBytes.release(c.origin, size)
		return c
	}
	c.pinnedBytes = size
	return c
}

func (t *Tiered) unpin(c queuedCopy) {
	if c.pinnedBytes > 0 {
		c.object.release()
		t.pinnedBytes.release(c.origin, c.pinnedBytes)
	}
}

// copyAfterHit queues an object in memory to be copied to disk, because it has been requested again. If several URLs
// lead to the object, a crawler may have requested each URL once, so the object needs as many hits as it has URLs.
func (t *Tiered) copyAfterHit(o *object) {
	if int64(o.hits.Load()) >= int64(o.record.Load().meta.Aliases.Count) {
		t.queueCopy(newQueuedCopy(o))
	}
}

// queueCopy queues an object to be copied to disk. It never blocks.
func (t *Tiered) queueCopy(c queuedCopy) {
	if !t.copyPlaces.take(c.origin, 1, copyQueueSize) {
		t.unpin(c)
		t.stats.copiesDropped.Add(1)
		return
	}
	t.stats.copiesPending.Add(1)
	select {
	case t.copyQueue <- c:
	default: // callers of AwaitCopies have the other places
		t.endCopy(c)
		t.stats.copiesDropped.Add(1)
	}
}

func (t *Tiered) endCopy(c queuedCopy) {
	if c.reached != nil {
		close(c.reached)
		return
	}
	t.unpin(c)
	t.copyPlaces.release(c.origin, 1)
	t.stats.copiesPending.Add(-1)
}

// copyToDisk writes an object from memory to disk, after the disk tier has admitted it or it has had a hit. If the
// object is already on disk, it counts a hit there instead, so that a popular object is not reclaimed just because
// memory serves it.
func (t *Tiered) copyToDisk(o *object, forced bool) error {
	meta := o.record.Load().meta
	if o.hits.Load() > 0 && !meta.MemoryOnly && !forced {
		t.disk.countRequest(t.disk.unsaltedHash(o.key()), o.keyText, &meta, memoryHit)
	}
	if o.onDisk.Load() {
		if t.disk.touch(o.hash) {
			return nil
		}
		o.onDisk.Store(false) // the disk copy was reclaimed
	}
	if meta.MemoryOnly && !forced {
		return nil
	}
	if _, err := t.disk.volumeFor(o.key(), meta); err != nil {
		return nil // not a failed copy: the disk accepts none now
	}
	for range copyTries {
		version := t.stripe(o.hash).currentVersion()
		current := t.memory.index.find(o.key())
		if current == nil {
			t.stats.copiesDropped.Add(1)
		}
		if current != o || !o.acquire() {
			return nil // removed or replaced; a replacement is admitted separately
		}
		done, err := t.writeCopy(o, version)
		o.release()
		if done || err != nil {
			return err
		}
	}
	return nil
}

// touch counts a hit for an object, and reports whether the object exists.
func (d *Disk) touch(h Hash) (found bool) {
	for _, v := range d.volumes {
		found = v.index.touch(fingerprintOf(h)) != 0 || found
	}
	return found
}

// writeCopy writes o to disk. done is false if its stripe has changed since version.
func (t *Tiered) writeCopy(o *object, version uint64) (done bool, err error) {
	meta := o.record.Load().meta
	v, err := t.disk.volumeFor(o.key(), meta)
	if err != nil {
		return false, err
	}
	record, err := newObjectHead(o.key(), meta).record(o.bytes())
	if err != nil {
		return false, err
	}
	record.alsoInMemory = true
	stripe := t.stripe(o.hash)
	err = v.retryWhileFull(record.holder, new(fillSpaceTimeout), func(mayWait bool) error {
		stripe.mu.Lock()
		defer stripe.mu.Unlock()
		if done = stripe.version == version; !done || t.failsPurgeCheck(&meta) {
			return nil
		}
		record.mayWait = mayWait
		if err := t.disk.store(v, o.key(), record); err != nil {
			return err
		}
		o.onDisk.Store(true)
		t.stats.copiesMade.Add(1)
		return nil
	})
	return done, err
}

func (t *Tiered) writeCopies(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case c := <-t.copyQueue:
			t.runCopy(c)
		}
	}
}

func (t *Tiered) runCopy(c queuedCopy) {
	defer t.endCopy(c)
	if c.object == nil {
		return
	}
	if err := t.copyToDisk(c.object, c.forced); err != nil {
		t.stats.copiesFailed.Add(1)
		t.log.Debug("store: cannot copy an object to disk", "error", err)
	}
}

// dropCopies empties the queue of copies.
func (t *Tiered) dropCopies() {
	for {
		select {
		case c := <-t.copyQueue:
			t.endCopy(c)
		default:
			return
		}
	}
}
