package cache

// reload.go lets a client's request for revalidation override a guessed TTL, as apt and a browser's reload
// expect. Each key is revalidated at most once in reloadInterval, so that clients cannot flood the origin.

import "time"

const reloadInterval = time.Second

// mayReload reports whether a client may have key revalidated now, or can join a revalidation.
func (c *Cache) mayReload(key string) bool {
	lo := c.store.Hasher().Key(key).Hash.Lo
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fills[key] != nil || c.reloads.reason(lo, time.Now()) == ""
}

// claimReload is mayReload that also starts the next interval.
func (c *Cache) claimReload(key string) bool {
	lo, now := c.store.Hasher().Key(key).Hash.Lo, time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reloads.reason(lo, now) != "" {
		return c.fills[key] != nil
	}
	c.reloads.set(lo, now.Add(reloadInterval), "reload")
	c.stats.Reloads.Add(1)
	return true
}
