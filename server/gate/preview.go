package gate

import (
	"crypto/tls"
	"log/slog"

	"edgecdn/cache"
	"edgecdn/request/access"
	"edgecdn/request/message"
)

// NewForPreviews returns a Gate that serves no request, and so opens nothing. It needs only the hooks for routing.
func NewForPreviews(hooks Hooks, limits Limits) *Gate {
	g := &Gate{hooks: hooks, log: slog.New(slog.DiscardHandler)}
	g.limits.Store(new(limits.WithDefaults()))
	return g
}

// Preview runs Decide on a synthetic request, to explain how it would be served. Nothing is counted,
// logged or looked up, and no rate limit is consumed. Checks that need a connection or may block are
// assumed to pass. If the result's Status is 0, its Request is the one that the cache would receive.
func (g *Gate) Preview(r *message.Request) *Exchange { return g.PreviewWith(access.New(), r) }

// PreviewWith is like Preview, with checker for the access checks. No other request may use checker.
func (g *Gate) PreviewWith(checker *access.Access, r *message.Request) *Exchange {
	dry := &Gate{hooks: g.hooks, log: g.log}
	dry.limits.Store(g.Limits())
	dry.hooks.Access, dry.hooks.Credentials = checker.Check, checker
	dry.hooks.PrefetchAccess = checker.CheckPrefetch
	dry.hooks.NoteServiceWorker = func(string) {}
	dry.hooks.HasServiceWorker = func(string) bool { return false } // only affects a header of the response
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
