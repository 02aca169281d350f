package gate

import (
	"crypto/tls"

	"edgecdn/cache"
	"edgecdn/request/access"
	"edgecdn/request/message"
)

// Preview runs Decide on a synthetic request, to explain how it would be served. Nothing is counted,
// logged or looked up, and no rate limit is consumed. Checks that need a connection or may block are
// assumed to pass. If the result's Status is 0, its Request is the one that the cache would receive.
func (g *Gate) Preview(r *message.Request) *Exchange {
	checker := access.New()
	dry := &Gate{hooks: g.hooks, log: g.log}
	dry.limits.Store(g.Limits())
	dry.hooks.Access, dry.hooks.Credentials = checker.Check, checker
	dry.affinityCookies.Store(g.affinityCookies.Load())
	dry.hooks.VerifyClientCert = func(string, *tls.ConnectionState) bool { return true }
	dry.hooks.Lookup = func(*message.Request) (cache.Hit, bool) { return cache.Hit{}, false }
	x := &Exchange{Request: *r, listener: &Listener{Gate: dry, Scheme: r.Scheme}}
	if r.Scheme == "https" {
		x.TLS = new(tls.ConnectionState)
	}
	if x.Decide() == Handle && x.needsAuthorization {
		access.AssumeAuthorized(&x.Request)
		if fixed := x.Request.Route.Respond; fixed != nil {
			x.respondFixed(fixed)
		}
	}
	return x
}
