package cache

// head.go applies HEAD responses to stored responses (RFC 9111 4.3.5).

import (
	"net/http"

	"edgecdn/cache/policy"
)

// updateFromHead updates the stored response if a HEAD response matches it, and otherwise deletes it.
// It reports whether the response was updated. began is the stamp of the request.
func (x *exchange) updateFromHead(resp *http.Response, got *policy.Received, began int64) (updated bool) {
	c, r := x.cache, x.r
	f := c.newFill(r, x.arrivalOrder)
	f.lookup, f.began = c.find(r), began
	defer f.lookup.close()
	p := f.lookup.resp
	if p == nil || p.Status() != http.StatusOK || got.Code != http.StatusOK || policy.MustDecompress(r, p) ||
		!x.conds.MayShare(p) || c.excludesByCookies(r, p) || c.fetchedAt(f.lookup.stored) > began {
		return false // the HEAD response cannot be compared with the stored one
	}
	f.order = max(f.order, f.lookup.stored.Meta().Order)
	size := p.Size()
	if !p.Sliced() {
		size = f.lookup.stored.Meta().Length
	}
	if policy.SameValidators(got.Fields, p) && (resp.ContentLength < 0 || !got.HasLength || resp.ContentLength == size) {
		if update := f.mergeWithStored(got); update != nil {
			f.storeHeader(update)
			return true
		}
	}
	c.remove(f.lookup.primaryKey, f.lookup.key, p)
	c.stats.Invalidated.Add(1)
	return false
}
