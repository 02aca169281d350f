package cache

// Retire passes all further requests to the origin, because this process no longer receives
// purges after a restart. Responses in progress continue.
func (c *Cache) Retire() { c.retired.Store(true) }
