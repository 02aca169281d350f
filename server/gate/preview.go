package gate

import (
	"crypto/tls"

	"edgecdn/access"
	"edgecdn/cache"
	"edgecdn/message"
)

// Preview runs Decide on a request that no client sent, to explain it. Nothing is counted,
// logged or looked up, and no rate limit is used up. Checks that need a connection or
// may block are taken as passed. If the Exchange has no Status,
// its Request is what the cache would get.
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
	if x.Decide() == Handle && x.unverified {
		access.AssumeAuthorized(&x.Request)
		if fixed := x.Request.Route.Respond; fixed != nil {
			x.respondFixed(fixed)
		}
	}
	return x
}
