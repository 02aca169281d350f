package policy

// withdrawn.go records that the origin no longer serves a stored response. The response is kept, but is never
// served stale until a 304 has confirmed it.

import (
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// MayBeServedStale reports whether any request could get p after its TTL.
func (p *Response) MayBeServedStale() bool { return p.allowsStale() }

// HasStaleWindows reports whether p may be served after its TTL to requests without max-stale.
func (p *Response) HasStaleWindows() bool {
	return p.allowsStale() && max(p.staleWhileRevalidate, p.staleIfError) > 0
}

// Withdrawn returns a copy of p that is never served stale. For a Vary marker, the copy withdraws the variants
// that were fetched before the given time.
func (p *Response) Withdrawn(at int64) *Response {
	if p.varyBy != nil {
		return &Response{varyBy: p.varyBy, salt: p.salt, variantCount: p.variantCount, withdrawnAt: max(p.withdrawnAt, at)}
	}
	withdrawn, _ := Decode(p.Encode()) // not a plain copy: other goroutines write to p
	withdrawn.flags |= flagNeverStale
	if at := p.SoftPurgedAt(); at != 0 {
		return withdrawn.WithSoftPurge(at)
	}
	return withdrawn
}

// Variant returns the form in which a marker's variant, which was fetched at the given time, may be used.
func (p *Response) Variant(stored *Response, fetchedAt int64) *Response {
	if fetchedAt < p.withdrawnAt && stored.allowsStale() {
		return stored.Withdrawn(p.withdrawnAt)
	}
	return stored
}

// IsWithdrawn reports whether p is never served stale although its header would allow that.
func (p *Response) IsWithdrawn(rt *route.Route) bool {
	if !p.hasFlag(flagNeverStale) {
		return false
	}
	stated, _ := effectiveDirectives(p.Fields(), rt.Targets)
	return !stated.mustRevalidate && !stated.proxyRevalidate
}

// Revives reports whether p, which is old after an update, would be shared only because of old's headers, although
// the update answers a member's request and old may have been withdrawn. The page may have become private since.
func (p *Response) Revives(old *Response, r *message.Request, update Received) bool {
	if _, authorized := r.Field("authorization"); old.allowsStale() || update.Anonymous && !authorized {
		return false
	}
	update.Code = old.status
	ok, _ := Storable(r, &update, -1)
	return !ok && (p.HasStaleWindows() || p.Usable(update.responseTime.UnixNano()) == UseFresh)
}
