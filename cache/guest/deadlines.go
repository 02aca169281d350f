package guest

import (
	"time"

	"edgecdn/internal/share"
)

const (
	// deadlinesPerHostMax limits one host's entries in a deadlines table. The rest of the table is kept for others.
	deadlinesPerHostMax = 1 << 15
	// deadlinesSweepInterval is the shortest time between two searches of a full table for expired entries.
	deadlinesSweepInterval = 5 * time.Second
)

// deadlines maps hashes to values that expire. It never forgets an entry early, so it refuses new ones when it is
// full. A host is an entry of the configuration's hosts, so clients cannot multiply their share through a wildcard.
// The zero value is ready to use; its owner's lock guards it.
type deadlines[Value any] struct {
	entries map[uint64]deadline[Value]
	shares  share.Ledger[string]
	sweptAt time.Time
}

type deadline[Value any] struct {
	value Value
	until time.Time
	host  string
}

// get returns the value for a hash, unless it has expired.
func (d *deadlines[Value]) get(hash uint64, now time.Time) (value Value, ok bool) {
	entry, ok := d.entries[hash]
	if !ok || !now.Before(entry.until) {
		return value, false
	}
	return entry.value, true
}

// set keeps a value for a while. It reports false if the hash is new, and the host has no room.
func (d *deadlines[Value]) set(host string, hash uint64, value Value, now time.Time, lifetime time.Duration) bool {
	if _, known := d.entries[hash]; !known && !d.hasRoom(host, now) {
		return false
	}
	if d.entries == nil {
		d.entries = map[uint64]deadline[Value]{}
	}
	d.remove(hash)
	d.entries[hash] = deadline[Value]{value: value, until: now.Add(lifetime), host: host}
	d.shares.Take(share.Holder[string]{Group: host}, 1)
	return true
}

func (d *deadlines[Value]) remove(hash uint64) {
	if entry, known := d.entries[hash]; known {
		delete(d.entries, hash)
		d.shares.Release(share.Holder[string]{Group: entry.host}, 1)
	}
}

// hasRoom reports whether a host may add an entry. It removes expired entries if that is necessary.
func (d *deadlines[Value]) hasRoom(host string, now time.Time) bool {
	if !d.isWithinShare(host) && now.Sub(d.sweptAt) >= deadlinesSweepInterval {
		d.sweptAt = now
		for hash, entry := range d.entries {
			if !now.Before(entry.until) {
				d.remove(hash)
			}
		}
	}
	return d.isWithinShare(host)
}

func (d *deadlines[Value]) isWithinShare(host string) bool {
	return d.shares.Check(share.Holder[string]{Group: host}, 1, share.LimitFor(deadlinesPerHostMax)) == share.Allowed
}
