package purge

// keys.go remembers idempotency keys: whoever asks twice with one key, because
// the first answer was lost, gets the purge that the first request made.

import (
	"crypto/sha256"
	"time"
)

// keys is guarded by Log.mu.
type idempotencyKeys struct {
	uses  map[[16]byte]*keyUse
	order []timedKey // oldest first; bounds count and age
}

// use is what a key was used for: a purge on its way, or one in the log.
type keyUse struct {
	fingerprint [16]byte
	pending     *pendingPurge // nil once it is in the log
	id          ID
	time        int64 // milliseconds since 1970
}

type timedKey struct {
	key  [16]byte
	time int64 // milliseconds since 1970
}

// keyOf hashes an idempotency key; those of different actors differ.
func hashKey(actor, key string) (sum [16]byte) {
	if key == "" {
		return sum
	}
	h := sha256.New()
	h.Write(appendText(appendText(nil, actor), key))
	copy(sum[:], h.Sum(nil))
	return sum
}

// add notes a use. Where there are too many keys the oldest goes.
func (k *idempotencyKeys) add(key [16]byte, u *keyUse, now time.Time, t *tuning, stats *Stats) {
	if k.uses == nil {
		k.uses = map[[16]byte]*keyUse{}
	}
	k.expire(now, t)
	if len(k.order) >= t.keysMax {
		stats.KeysDropped.Add(1)
		k.dropOldest()
	}
	u.time = now.UnixMilli()
	k.uses[key] = u
	k.order = append(k.order, timedKey{key, u.time})
}

func (k *idempotencyKeys) expire(now time.Time, t *tuning) {
	cutoff := now.Add(-t.keyAge).UnixMilli()
	for len(k.order) > 0 && k.order[0].time < cutoff {
		k.dropOldest()
	}
}

func (k *idempotencyKeys) dropOldest() {
	// One that failed and was used again is there twice.
	if oldest := k.order[0]; k.uses[oldest.key] != nil && k.uses[oldest.key].time == oldest.time {
		delete(k.uses, oldest.key)
	}
	k.order = k.order[1:]
	if len(k.order) == 0 {
		k.order = nil
	}
}

// settle ends the way of a purge: its key names it from here on, or nothing,
// where it did not get into the log, so that it can be asked for again.
func (k *idempotencyKeys) finish(p *pendingPurge) {
	u := k.uses[p.entry.Key]
	if u == nil || u.pending != p {
		return
	}
	if p.err == nil {
		u.pending, u.id = nil, p.entry.ID
		return
	}
	delete(k.uses, p.entry.Key)
}
