package policy

// authorization.go enforces one invariant: no rule and no guess makes edge share the response to a request with
// Authorization for longer than the origin allows. must-revalidate permits sharing (RFC 9111 3.5) only because the
// origin checks each login once its own TTL has ended. The table is in docs/reference/http.md.

import (
	"edgecdn/cache/cachekey"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// skipsLoginCheck reports whether storing p, the response to a request with Authorization, would give it to other
// clients when the origin expects to be asked.
func (p *Received) skipsLoginCheck(rt *route.Route) bool {
	if cachekey.ListsHeader(rt.Key.Headers, "authorization") || variesByLogin(p.Fields) {
		return false // each login has its own copy
	}
	own := p.ownDirectives(rt)
	ttl, explicit := p.lifetime(rt)
	_, guessable := p.heuristicBasis()
	switch {
	case own.private, own.forbidsStoring(p.Code), p.ignoredVaryByLogin:
		return true
	case own.noCache && p.directives.noCache && !p.hasTTLOverride(rt):
		return false // each use is revalidated
	case p.isPublic(rt):
		return false
	case !explicit && guessable:
		return true // even a guess of zero grows, at the next 304 or slice
	case own.noCache:
		return ttl > 0 || max(p.staleWindows(rt, ttl)) > 0
	}
	allowed, _ := p.explicitLifetime()
	return ttl > allowed
}

// isPublic reports whether the origin lets everybody have p, and does not ask to see every request.
func (p *Received) isPublic(rt *route.Route) bool {
	own := p.ownDirectives(rt)
	ttl, stated := p.explicitLifetime()
	if own.noCache || own.private || own.forbidsStoring(p.Code) || p.ignoredVaryByLogin || (stated && ttl == 0) {
		return false
	}
	return own.public || own.sMaxAge != directiveAbsent
}

// ownDirectives returns the origin's directives, including those that the route ignores.
func (p *Received) ownDirectives(rt *route.Route) directives {
	own, _ := effectiveDirectives(p.Fields, rt.Targets)
	return own
}

// variesByLogin reports whether Vary keeps a response from clients with another Authorization header.
func variesByLogin(fields []message.Field) bool {
	names, known := VaryNames(fields)
	return !known || cachekey.ListsHeader(names, "authorization")
}
