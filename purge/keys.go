package purge

// keys.go tracks idempotency keys. A client that retries with the same key, for example after a lost
// response, gets the purge that its first request made.

import (
	"crypto/sha256"
	"slices"
	"time"
)

// idempotencyKeys holds the recently used keys. It is guarded by Log.mu.
type idempotencyKeys struct {
	uses        map[[16]byte]*keyUse
	expiryQueue []timedKey // oldest first, for expiry by count and age
}

// keyUse is the purge that a key was used for, either pending or already in the log.
type keyUse struct {
	actor       uint64 // a hash of the name
	fingerprint [16]byte
	pending     *pendingPurge // nil once the purge is in the log
	id          ID
	time        int64 // Unix milliseconds
}

type timedKey struct {
	key   [16]byte
	actor uint64
	time  time.Time // monotonic, unless the key was read from the log
}

// hashKey hashes an idempotency key together with its actor, so that each actor has its own keys.
func hashKey(actor, key string) (sum [16]byte) {
	if key == "" {
		return sum
	}
	h := sha256.New()
	h.Write(appendText(appendText(nil, actor), key))
	copy(sum[:], h.Sum(nil))
	return sum
}

// add records the use of a key. At the limit it drops older keys.
func (k *idempotencyKeys) add(key [16]byte, u *keyUse, now time.Time, t *tuning, stats *Stats) {
	if k.uses == nil {
		k.uses = map[[16]byte]*keyUse{}
	}
	k.expire(now, t)
	if len(k.expiryQueue) >= t.keysMax {
		stats.KeysDropped.Add(k.makeRoom())
	}
	u.time = now.UnixMilli()
	k.uses[key] = u
	k.expiryQueue = append(k.expiryQueue, timedKey{key, u.actor, now})
}

func (k *idempotencyKeys) expire(now time.Time, t *tuning) {
	for len(k.expiryQueue) > 0 && now.Sub(k.expiryQueue[0].time) > t.keyTTL {
		k.dropOldest()
	}
}

// keysPerDroppedKey makes one pass of makeRoom free space for many keys.
const keysPerDroppedKey = 32

// makeRoom drops the oldest keys of the actors that have the most, and returns how many. It leaves each actor at
// least half as many as any other had.
func (k *idempotencyKeys) makeRoom() (dropped uint64) {
	held := map[uint64]int{}
	most := 0
	for _, old := range k.expiryQueue {
		held[old.actor]++
		most = max(most, held[old.actor])
	}
	wanted := uint64(1 + len(k.expiryQueue)/keysPerDroppedKey)
	k.expiryQueue = slices.DeleteFunc(k.expiryQueue, func(old timedKey) bool {
		if dropped == wanted || held[old.actor] <= most/2 {
			return false
		}
		k.forget(old)
		held[old.actor]--
		dropped++
		return true
	})
	return dropped
}

func (k *idempotencyKeys) forget(old timedKey) {
	// A key that was reused after a failed purge appears in expiryQueue twice.
	if u := k.uses[old.key]; u != nil && u.time == old.time.UnixMilli() {
		delete(k.uses, old.key)
	}
}

func (k *idempotencyKeys) dropOldest() {
	k.forget(k.expiryQueue[0])
	k.expiryQueue = k.expiryQueue[1:]
	if len(k.expiryQueue) == 0 {
		k.expiryQueue = nil
	}
}

// finish records the result of a pending purge. On success its key refers to the purge's ID. On failure
// the key is released, so that the client can retry.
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
