package policy

// credentials.go enforces one invariant: a response is reused for another request without revalidation only
// if it has a stated TTL, or if the origin saw no credentials outside the key and Vary. Credentials are cookies, any
// of which may be a session, and headers such as X-API-Key. Many applications do not mark their personal pages.

import (
	"edgecdn/cache/cachekey"
	"edgecdn/internal/reason"
	"edgecdn/request/route"
)

// SetCredentials records the credentials that the origin saw; see cachekey.AppendCredentials.
func (p *Received) SetCredentials(names []string) {
	p.credentials = names
	p.Anonymous = len(names) == 0
}

// MayBePersonal reports whether p may belong to one visitor, so that no other request may use it. That
// happens if a release older than flagAnonymous stored p, or if one visitor's request revalidated it.
func (p *Received) MayBePersonal(rt *route.Route) bool {
	if p.credentialReason() == reason.None {
		return false
	}
	ttl, explicit := p.lifetime(rt)
	return !explicit || ttl <= 0
}

// credentialReason returns None if the key and Vary cover all credentials that the origin saw.
func (p *Received) credentialReason() reason.Reason {
	if p.Anonymous {
		return reason.None
	}
	vary, _ := VaryNames(p.Fields)
	if len(p.credentials) == 0 { // another node has fetched p, possibly for a visitor with cookies
		return CredentialReason([]string{"cookie"}, vary)
	}
	return CredentialReason(p.credentials, vary)
}

// CredentialReason returns the reason for the credentials that vary does not list, or None. A header takes priority,
// because the remedies for cookies do not help with it.
func CredentialReason(credentials, vary []string) reason.Reason {
	why := reason.None
	for _, name := range credentials {
		switch {
		case cachekey.ListsHeader(vary, name):
		case name == "cookie":
			why = reason.Cookie
		default:
			return reason.CredentialHeader
		}
	}
	return why
}

// HasStatedTTL reports whether the origin or a freshness rule gave p a TTL above zero.
func (p *Response) HasStatedTTL() bool { return !p.hasFlag(flagHeuristic) && p.hasTTL() }

// HasGuessedTTL reports whether p has a TTL above zero that was guessed from Last-Modified, and lacks
// no-cache.
func (p *Response) HasGuessedTTL() bool {
	return p.hasFlag(flagHeuristic) && p.hasTTL() && !p.hasFlag(flagNoCache)
}

// Anonymous reports whether the key and Vary are known to cover all credentials that the origin saw.
func (p *Response) Anonymous() bool { return p.hasFlag(flagAnonymous) }

// MayBePersonal reports whether p may belong to one visitor, so that no other request may use it. Such a
// response was stored by a release without flagAnonymous, or is the result of one visitor's revalidation.
func (p *Response) MayBePersonal() bool { return !p.Anonymous() && !p.HasStatedTTL() }
