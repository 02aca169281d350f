package cache

// reload.go lets a client's request for revalidation override a guessed TTL, as apt and a browser's reload
// expect. Each key is revalidated at most once in reloadInterval, so that clients cannot flood the origin.

import (
	"time"

	"edgecdn/internal/reason"
)

const reloadInterval = time.Second

// mayReload reports whether a client may trigger a revalidation of key now, or can join one in flight.
func (c *Cache) mayReload(key string) bool {
	lo := c.store.Hasher().Key(key).Hash.Lo
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fills[key] != nil || !c.recentReloads.has(lo, time.Now())
}

// resolveReload resolves a stepReload into a fetch or a hit. Only the first request in each
// reloadInterval may go to the origin. Others join its fill if they can, and otherwise get the stored
// response.
func (x *exchange) resolveReload(key string, d decision) decision {
	c := x.cache
	lo, now := c.store.Hasher().Key(key).Hash.Lo, time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	x.reloadHandled = true
	switch {
	case !c.recentReloads.has(lo, now):
		c.recentReloads.set(lo, now.Add(reloadInterval), reason.None)
		c.stats.Reloads.Add(1)
		return decision{step: stepFetch, fwd: d.fwd, sharing: d.sharing}
	case c.fills[key] != nil && !x.r.AcceptsEvents():
		return decision{step: stepFetch, fwd: d.fwd, sharing: joinOnly}
	}
	return decision{step: stepHit}
}
