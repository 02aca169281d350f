package cache

// head.go makes use of the answer to a HEAD, which tells of a stored response
// (RFC 9111 4.3.5).

import (
	"errors"
	"net/http"

	"edgecdn/cache/policy"
	"edgecdn/cache/store"
)

// learnFromHead updates or forgets the stored response that the answer to a HEAD
// speaks of (RFC 9111 4.3.5). kept: fields of the answer are in it now.
func (x *exchange) learnFromHead(resp *http.Response, got *policy.Received) (kept bool) {
	c, r := x.cache, x.r
	f := c.newFill(r, x.order)
	f.found = c.find(r)
	defer f.found.close()
	p := f.found.resp
	if p == nil || p.Status() != http.StatusOK || got.Code != http.StatusOK || policy.MustDecompress(r, p) ||
		!x.conds.MayShare(p) {
		return false // not what the HEAD could have been answered from
	}
	f.order = max(f.order, f.found.stored.Meta().Order)
	size := p.Size()
	if !p.Sliced() {
		size = f.found.stored.Meta().Length
	}
	if policy.SameValidators(got.Fields, p) && (resp.ContentLength < 0 || !got.HasLength || resp.ContentLength == size) {
		if news := f.merged(got); news != nil {
			f.renew(news)
			return true
		}
	}
	if err := c.store.Remove(c.store.Hasher().Key(f.found.key)); err != nil && !errors.Is(err, store.ErrNotFound) {
		c.stats.StoreErrors.Add(1)
	}
	c.stats.Invalidated.Add(1)
	return false
}
