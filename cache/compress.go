package cache

// compress.go sends bodies in the content coding that suits the client best
// (RFC 9110 8.4, 12.5.3).
//
// A stored response of a type that shrinks, which came without Content-Encoding
// and without no-transform, has a salt. Its coded bodies are stored under its own
// key, the salt and the coding (encode.go makes them). They are bytes and no more:
// fields, freshness and validators are always those of the stored response. So a
// 304 that freshens it holds for all of them, and what removes or replaces it,
// under whatever name, takes the salt away, and nothing leads to them any longer.
//
// To a client a coded body is another representation: it has an entity-tag of its own
// (tags.go), no ranges, and the responses that might be coded all say Vary:
// Accept-Encoding. A range is always one of the plain bytes, so that all parts fit
// together, whenever the coded body was made and whether it is still there; an If-Range
// must bring the plain body's tag for that, since a date does not tell plain from coded.

import (
	"edgecdn/cache/compress"
	"edgecdn/cache/policy"
	"edgecdn/cache/store"
	"edgecdn/message"
	"edgecdn/route"
)

// appendCoded makes a stored response's key the one of its body in a coding.
func appendCoded(key []byte, p *policy.Response, coding int) []byte {
	return append(append(append(key, "\ncoded"...), p.Salt()...), route.Codings[coding]...)
}

// coded returns the body of p in the coding that the client likes best of those
// that there are, and asks for the one that it likes best of all. r.key holds
// the key of p. Without deep only memory is looked into.
func (c *Cache) coded(r *message.Request, p *policy.Response, conds *policy.Conditions, now int64, deep bool) (body store.Stored, coding int, ok bool) {
	key, asked := len(r.KeyBuffer), false
	for tried := compress.Set(0); ; tried |= 1 << coding {
		if coding = conds.BestCoding(tried); coding < 0 {
			return store.Stored{}, 0, false
		}
		r.KeyBuffer = appendCoded(r.KeyBuffer[:key], p, coding)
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
		case ok: // it gains nothing, nor does another
			body.Close()
			return store.Stored{}, 0, false
		case !asked:
			if !c.compression.Add(compress.Job{Key: message.View(r.KeyBuffer[:key]), Salt: p.Salt(), Coding: coding}, at.Hash.Lo, now) {
				c.stats.EncodingsDropped.Add(1)
			}
			asked = true
		}
	}
}

// useCompressed replaces the hit's body with a compressed one from memory, if there is one.
func (h *Hit) useCompressed(conds *policy.Conditions, now int64) bool {
	body, coding, ok := h.cache.coded(h.request, h.resp, conds, now, false)
	if ok {
		h.stored.Close()
		h.stored = body
		h.SetCompressed(coding, body.Meta().Length)
	}
	return ok
}

// encode gives an answer from p, which is stored under key, the body in the coding
// that suits the client. nil: the answer stays as it is.
func (x *exchange) encode(key string, p *policy.Response, a *policy.Selection, now int64) *store.Stored {
	if !x.conds.WantsCompressed(a) {
		return nil
	}
	x.r.KeyBuffer = append(x.r.KeyBuffer[:0], key...)
	body, coding, ok := x.cache.coded(x.r, p, &x.conds, now, true)
	if !ok {
		return nil
	}
	a.SetCompressed(coding, body.Meta().Length)
	return &body
}
