package cache

import (
	"time"

	"edgecdn/cache/cachekey"
	"edgecdn/cache/policy"
	"edgecdn/message"
	"edgecdn/proxy"
)

const (
	hitForMissSlots = 1 << 14
	// hitForMissTime is how long an uncacheable response disables collapsing for its key.
	hitForMissTime = time.Minute
	// hitForMissErrorTime applies after a 5xx, since the origin may soon recover.
	hitForMissErrorTime = time.Second

	detailHitForMiss = "hit-for-miss"
	// useless304Suffix follows a key in the mark for a 304 that could not be stored, as with Set-Cookie.
	useless304Suffix = "\n@304"
	// noGuestsSuffix follows a salt in the mark for a body whose slices a guest could not fetch.
	noGuestsSuffix = "\n@guests"
)

// hitForMissTable remembers keys whose last response was uncacheable, so that their requests do not
// wait for each other. A collision in its fixed table costs only a wait. The zero value is ready to
// use; Cache.mu guards it.
type hitForMissTable struct {
	slots []hitForMissMark
}

type hitForMissMark struct {
	keyHash   uint64
	expiresAt time.Time
	reason    string
}

func (m *hitForMissTable) set(lo uint64, until time.Time, why string) {
	if m.slots == nil {
		m.slots = make([]hitForMissMark, hitForMissSlots)
	}
	m.slots[lo%hitForMissSlots] = hitForMissMark{lo, until, why}
}

func (m *hitForMissTable) reason(lo uint64, now time.Time) string {
	if m.slots == nil {
		return ""
	}
	if s := m.slots[lo%hitForMissSlots]; s.keyHash == lo && now.Before(s.expiresAt) {
		return s.reason
	}
	return ""
}

// markHitForMiss disables collapsing for a key for a while. It ignores "", the key of unshared fills.
func (c *Cache) markHitForMiss(key string, duration time.Duration, why string) {
	if key == "" {
		return
	}
	lo := c.store.Hasher().Key(key).Hash.Lo
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hitForMiss.set(lo, time.Now().Add(duration), why)
}

// recordHitForMiss records that the request found a hit-for-miss mark with the reason why. It does
// nothing if why is "".
func (x *exchange) recordHitForMiss(key, why string) {
	if why != "" {
		x.hitForMissMark.key, x.hitForMissMark.why = key, why
		x.cache.stats.HitForMiss.Add(1)
		x.r.Trace.SetUncacheable(why)
	}
}

// hitForMissReason returns why a recent response for key was not stored; "" if none is known.
func (x *exchange) hitForMissReason(key string) string {
	if x.leadersReason != "" {
		return x.leadersReason
	}
	why := x.cache.hitForMissReason(key)
	if x.r.Preload || why == policy.DetailCookie && (x.peerWriter != nil || !cachekey.SendsUnkeyedCookies(x.r) || x.cache.hasFill(key)) {
		return "" // see guest.go
	}
	return why
}

// hitForMissReason returns the reason of a key's mark, or "".
func (c *Cache) hitForMissReason(key string) string {
	lo := c.store.Hasher().Key(key).Hash.Lo
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hitForMiss.reason(lo, time.Now())
}

// hitForMissDuration returns how long requests skip collapsing after a response was not stored.
func hitForMissDuration(r *message.Request, status int, why string, hasStored bool) time.Duration {
	failed := status >= 500 || why == proxy.DetailFallback
	switch {
	case failed && hasStored: // when the origin recovers, one 304 may serve everybody
		return 0
	case why == detailGraphQLErrors: // after PersistedQueryNotFound the next result is storable
		return 0
	case failed:
		return hitForMissErrorTime
	case status >= 400 && !cachekey.OmitsNeededInput(r): // such as a live segment that is about to appear
		return 0
	}
	return hitForMissTime
}

// clearHitForMiss removes a key's mark, because its response has become storable.
func (c *Cache) clearHitForMiss(key string) {
	lo := c.store.Hasher().Key(key).Hash.Lo
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.hitForMiss.reason(lo, time.Now()) != "" {
		c.hitForMiss.set(lo, time.Time{}, "")
	}
}

// isSizeReason reports whether a response was not stored because of its body, which its header may not show.
func isSizeReason(why string) bool { return why == "too-large" || why == "graphql-limit" }
