package store

// disk_congestion.go keeps the queue of an overloaded disk short. Otherwise every lookup would wait for lookupTimeout,
// and the disk would read only what nobody waits for any more.

import (
	"fmt"
	"sync/atomic"
	"time"
)

const (
	// congestionDuration is how long after a lookup has timed out others may be refused.
	congestionDuration = 10 * time.Second
	// lateLoadDelay is the wait after which a lookup's read shows that the disk has a queue.
	lateLoadDelay = 200 * time.Millisecond
)

// congestion tracks whether one directory is overloaded. A queue alone does not show that: a burst on a slow disk must
// stay hits, because the origin may be down. Nor does a refusal, or one stall would last for as long as there are bursts.
type congestion struct {
	lastTimeoutAt atomic.Pointer[time.Time]
	lateLoads     atomic.Int64
}

func (c *congestion) recordTimeout() { c.lastTimeoutAt.Store(new(time.Now())) }

// watchLoad counts a read as late from lateLoadDelay until done is called.
func (c *congestion) watchLoad() (done func()) {
	late := time.AfterFunc(lateLoadDelay, func() { c.lateLoads.Add(1) })
	return func() {
		if !late.Stop() {
			c.lateLoads.Add(-1)
		}
	}
}

func (c *congestion) refusesLookups() bool {
	last := c.lastTimeoutAt.Load()
	return last != nil && c.lateLoads.Load() > 0 && time.Since(*last) < congestionDuration
}

// congestedVolume returns the directory that holds key, if it refuses lookups.
func (d *Disk) congestedVolume(key Key) *volume {
	for _, v := range d.volumes {
		if v.reader.congestion.refusesLookups() && v.index.get(fingerprintOf(key.Hash)) != 0 {
			return v
		}
	}
	return nil
}

// openCongested is Open for a congested directory. It refuses a lookup that would wait for the disk.
func (d *Disk) openCongested(v *volume, key Key) (*Stored, error) {
	s, err := d.openCongestedHeader(v, key, true)
	if err != nil {
		return nil, err
	}
	if !s.src.(*diskBody).canStartWithoutBlocking() {
		s.Close()
		return nil, v.refuseLookup()
	}
	return s, nil
}

// openCongestedHeader finds an object only if its head is in memory. If touch is set, reading the head counts a hit.
func (d *Disk) openCongestedHeader(v *volume, key Key, touch bool) (*Stored, error) {
	if v.canReadHeadWithoutBlocking(key) {
		return d.openNewest(key, touch)
	}
	if head := d.lookupHead(key); head != nil {
		if s, ok := d.openHead(head); ok {
			return &s, nil
		}
	}
	return nil, v.refuseLookup()
}

func (v *volume) refuseLookup() error {
	return fmt.Errorf("disk: overloaded: %w: %w", ErrNotFound, v.reader.recordReadTimeout())
}

func (v *volume) canReadHeadWithoutBlocking(key Key) bool {
	word := v.index.get(fingerprintOf(key.Hash))
	seg := v.segments.at(word.pos())
	if seg == nil {
		return false
	}
	defer seg.release()
	return v.reader.canReadWithoutBlocking(headExtent(seg, word))
}

func (b *diskBody) canStartWithoutBlocking() bool {
	e, exists := b.firstBlocks()
	return !exists || (!b.volume.health.readsFailing() && b.volume.reader.canReadWithoutBlocking(e))
}
