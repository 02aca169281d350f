package policy

import (
	"time"

	"edgecdn/route"
)

// NoCache reports whether p must be revalidated before each use.
func (p *Response) NoCache() bool { return p.hasFlag(flagNoCache) }

// Lifetime returns the TTL that p was stored with, and a description of its source.
func (p *Response) Lifetime(rt *route.Route) (time.Duration, string) {
	received := Receive(rt, p.status, p.Fields(), time.Time{}, time.Unix(0, p.ageZeroAt))
	lifetime, _ := received.lifetime(rt)
	stored, source := time.Duration(p.freshUntil-p.ageZeroAt), received.lifetimeSource(rt)
	switch {
	case stored == 0 && p.hasFlag(flagHeuristic):
		source = "default: neither the origin nor the route sets a TTL"
	case stored < lifetime-time.Second:
		source = "a soft purge, or the configuration when it was stored"
	case stored > lifetime+time.Second:
		source = "the configuration when it was stored"
	}
	return max(stored, 0), source
}

// lifetimeSource describes where the TTL comes from.
func (p *Received) lifetimeSource(rt *route.Route) string {
	field := "Cache-Control"
	for i, name := range rt.Targets {
		if _, targeted := effectiveDirectives(p.Fields, rt.Targets[i:i+1]); targeted {
			field = name
			break
		}
	}
	_, own := p.explicitLifetime()
	switch _, explicit := p.lifetime(rt); {
	case p.hasTTLOverride(rt):
		return "the route's freshness rule, which overrides the origin"
	case p.directives.sMaxAge != directiveAbsent:
		return "s-maxage in " + field
	case p.directives.maxAge != directiveAbsent:
		return "max-age in " + field
	case own:
		return "Expires"
	case explicit:
		return "the route's freshness rule, since the origin sets no TTL"
	}
	return "10% of the time since Last-Modified"
}
