package policy

// cookies.go enforces one invariant: a response is reused for another request without revalidation only
// if it has a stated TTL, or if the origin saw no cookie outside the key and Vary. Any cookie may be a
// session, and many applications do not mark their personal pages.

import (
	"slices"

	"edgecdn/request/route"
)

// MayBePersonal reports whether p may belong to one visitor, so that no other request may use it. That
// happens if a release older than flagAnonymous stored p, or if one visitor's request revalidated it.
func (p *Received) MayBePersonal(rt *route.Route) bool {
	if p.coversCookies() {
		return false
	}
	ttl, explicit := p.lifetime(rt)
	return !explicit || ttl <= 0
}

// coversCookies reports whether the key and Vary cover all cookies that the origin saw.
func (p *Received) coversCookies() bool {
	if p.Anonymous {
		return true
	}
	names, _ := VaryNames(p.Fields)
	return slices.Contains(names, "cookie")
}

// HasStatedTTL reports whether the origin or a freshness rule gave p a TTL above zero.
func (p *Response) HasStatedTTL() bool { return !p.hasFlag(flagHeuristic) && p.hasTTL() }

// HasGuessedTTL reports whether p has a TTL above zero that was guessed from Last-Modified, and lacks
// no-cache.
func (p *Response) HasGuessedTTL() bool {
	return p.hasFlag(flagHeuristic) && p.hasTTL() && !p.hasFlag(flagNoCache)
}

// Anonymous reports whether the key and Vary are known to cover all cookies that the origin saw.
func (p *Response) Anonymous() bool { return p.hasFlag(flagAnonymous) }

// MayBePersonal reports whether p may belong to one visitor, so that no other request may use it. Such a
// response was stored by a release without flagAnonymous, or is the result of one visitor's revalidation.
func (p *Response) MayBePersonal() bool { return !p.Anonymous() && !p.HasStatedTTL() }
