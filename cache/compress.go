package cache

// compress.go serves compressed copies of stored bodies (RFC 9110 8.4, 12.5.3).
//
// A compressible response has a salt. compress_store.go stores its copies under its key, the salt and the
// coding. A copy is only bytes: headers, freshness and validators come from the response. So a 304 renews
// all copies, and removing or replacing the response makes them unreachable.
//
// To a client a copy is another representation, with its own ETag (compress.ETag) and no ranges, and every
// compressible response has Vary: Accept-Encoding. Ranges always refer to the uncompressed body, so parts
// fit together whether or not a copy exists. If-Range therefore needs that body's ETag; a date cannot
// distinguish the two.

import (
	"edgecdn/cache/compress"
	"edgecdn/cache/policy"
	"edgecdn/cache/store"
	"edgecdn/message"
	"edgecdn/route"
)

// appendCompressedKey extends a response's key to that of its compressed copy.
func appendCompressedKey(key []byte, p *policy.Response, coding int) []byte {
	return append(append(append(key, "\ncoded"...), p.Salt()...), route.Codings[coding]...)
}

// findCompressed returns the client's preferred copy among those stored, and queues a job if its first choice is
// missing. r.KeyBuffer must hold p's key. deep also searches the disk.
func (c *Cache) findCompressed(r *message.Request, p *policy.Response, conds *policy.Conditions, now int64, deep bool) (body store.Stored, coding int, ok bool) {
	key, queued := len(r.KeyBuffer), false
	for tried := compress.Set(0); ; tried |= 1 << coding {
		if coding = conds.BestCoding(tried); coding < 0 {
			return store.Stored{}, 0, false
		}
		r.KeyBuffer = appendCompressedKey(r.KeyBuffer[:key], p, coding)
		at := c.store.Hasher().Key(message.View(r.KeyBuffer))
		body, ok = c.store.Lookup(at)
		if !ok && deep {
			if found, err := c.store.Open(at); err == nil {
				body, ok = *found, true
			}
		}
		switch {
		case ok && body.Meta().Length > 0:
			return body, coding, true
		case ok: // an empty copy marks an incompressible body
			body.Close()
			return store.Stored{}, 0, false
		case !queued:
			if !c.compression.Add(compress.Job{Key: message.View(r.KeyBuffer[:key]), Salt: p.Salt(), Coding: coding}, at.Hash.Lo, now) {
				c.stats.EncodingsDropped.Add(1)
			}
			queued = true
		}
	}
}

// useCompressed replaces the hit's body with a compressed one from memory, if there is one.
func (h *Hit) useCompressed(conds *policy.Conditions, now int64) bool {
	body, coding, ok := h.cache.findCompressed(h.request, h.resp, conds, now, false)
	if ok {
		h.stored.Close()
		h.stored = body
		h.SetCompressed(coding, body.Meta().Length)
	}
	return ok
}

// useCompressed switches a to a compressed copy of p, which is stored under key. It returns the copy, or nil.
func (x *exchange) useCompressed(key string, p *policy.Response, a *policy.Selection, now int64) *store.Stored {
	if !x.conds.WantsCompressed(a) {
		return nil
	}
	x.r.KeyBuffer = append(x.r.KeyBuffer[:0], key...)
	body, coding, ok := x.cache.findCompressed(x.r, p, &x.conds, now, true)
	if !ok {
		return nil
	}
	a.SetCompressed(coding, body.Meta().Length)
	return &body
}
