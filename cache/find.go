package cache

// find.go opens the stored response for a request, from memory or disk.

import (
	"errors"

	"edgecdn/cache/cachekey"
	"edgecdn/cache/policy"
	"edgecdn/cache/purged"
	"edgecdn/cache/store"
	"edgecdn/message"
)

// found is what the store has for a request.
type found struct {
	stored *store.Stored // nil: nothing
	resp   *policy.Response
	// primary is the target's key; key the one under which a response to this
	// request is stored or would be.
	primary, key string
	marker       *policy.Response // of a target whose responses vary
	fwd          message.Fwd      // uri-miss or vary-miss where nothing was found
	// order of the last purge that has been looked up; what is fetched because of
	// this begins there.
	order uint64
}

func (f *found) close() {
	if f.stored != nil {
		f.stored.Close()
		f.stored = nil
	}
}

// take returns a copy that owns the stored response.
func (f *found) take() found {
	taken := *f
	f.stored = nil
	return taken
}

// drop is close for whoever was handed a copy. Its receiver is no pointer on purpose:
// while deferred calls of a panic (http.ErrAbortHandler) run, Go's runtime, 1.26.8 at
// least, holds a pointer to the arguments of the frame (_panic.fp). One whose address
// is taken counts as alive by that, even when it was of no use any more and what it
// refers to has been freed: "found pointer to free object" then ends the process. A
// program of a hundred lines shows it; here TestCollectorWithShutWindows does.
func (f found) drop() {
	if f.stored != nil {
		f.stored.Close()
	}
}

// validators returns our conditions for the stored response, if there is one.
func (f *found) validators() []message.Field {
	if f.resp == nil {
		return nil
	}
	return f.resp.Validators()
}

// find opens r's stored response, from memory or disk.
func (c *Cache) find(r *message.Request) found {
	r.KeyBuffer = cachekey.Append(r.KeyBuffer[:0], r)
	fd := found{primary: string(r.KeyBuffer), fwd: message.FwdURIMiss}
	fd.key = fd.primary
	stored, order := c.openFor(r, fd.primary)
	fd.order = order
	if stored == nil {
		return fd
	}
	p := stored.Value().(*policy.Response)
	if p.VaryBy() == nil {
		fd.stored, fd.resp = stored, p
		return fd
	}
	stored.Close()
	fd.marker, fd.fwd = p, message.FwdVaryMiss
	fd.key = string(appendVariant(r.KeyBuffer, r, p))
	if stored, _ = c.openFor(r, fd.key); stored != nil {
		fd.stored, fd.resp = stored, stored.Value().(*policy.Response)
	}
	return fd
}

// openLive is open for what a purge may have forgotten, and returns the order up to
// which that has been looked up: the one before the store was, as a purge that comes
// later may be swept, and out of the table, by the time that it is looked for there.
func (c *Cache) openLive(key string) (*store.Stored, uint64) {
	order := c.purges.Order()
	stored := c.open(key)
	if stored != nil && !c.purges.Admits(stored) {
		stored.Close()
		stored = nil
	}
	return stored, order
}

// openFor is openLive for what r's rules for keys lead to.
func (c *Cache) openFor(r *message.Request, key string) (*store.Stored, uint64) {
	stored, order := c.openLive(key)
	if stored != nil && cachekey.RulesChanged(r, stored.Meta().Order) {
		purged.Discard(stored)
		stored.Close()
		stored = nil
	}
	return stored, order
}

// has reports whether a readable object is stored under key.
func (c *Cache) has(key string) bool {
	stored := c.open(key)
	if stored != nil {
		stored.Close()
	}
	return stored != nil
}

// open returns nil where there is nothing, or nothing that can be read: a broken
// store is a miss.
func (c *Cache) open(key string) *store.Stored {
	stored, err := c.store.Open(c.store.Hasher().Key(key))
	if err != nil {
		if !errors.Is(err, store.ErrNotFound) {
			c.stats.StoreErrors.Add(1)
		}
		return nil
	}
	if _, ok := stored.Value().(*policy.Response); !ok {
		stored.Close()
		return nil
	}
	return stored
}
