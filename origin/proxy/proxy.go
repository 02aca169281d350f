// Package proxy forwards requests to origins and relays their responses. It stores nothing.
//
// It builds the origin's request (forwarding headers, header rules, rewrites), follows fallbacks,
// replaces text, relays WebSockets, gRPC calls and event streams, and writes error responses. A
// Responder does this for one client. FetchShared fetches on behalf of all clients with the same cache
// key. Both reach the Origin through these layers; those in brackets depend on the route.
//
//	fetch                counts errors and parses the response header
//	fetchWithRouteRules  selects the layers that the route needs
//	[replaceText]        replaces text in the body
//	[followFallbacks]    moves on to the next origin after a listed 4xx
//	[overrideStatus]     applies fallback.status
//	callOrigin           calls one origin, and corrects known faults of its response
//
// If either side fails in the middle of a response, a Responder panics with http.ErrAbortHandler, so
// that a truncated response never looks complete.
package proxy

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"

	"edgecdn/cache/cachekey"
	"edgecdn/cache/compress"
	"edgecdn/internal/ticket"
	"edgecdn/request/message"
	"edgecdn/request/relay"
)

// Config configures a Proxy. Only Origin is required.
type Config struct {
	// Name identifies this node in Cache-Status, Via and CDN-Loop. Default "edge".
	Name   string
	Origin Origin
	// Unframed reports whether the end of a body looks the same as a broken connection.
	Unframed func(*http.Response) bool
	// Local reports whether an origin is on this machine.
	Local func(origin string) bool
	// ReadOnly reports whether an origin accepts only GET and HEAD.
	ReadOnly func(origin string) bool
	// Streams limits compression on the fly. The default suits this machine.
	Streams *compress.Limiter
	// TicketKeys returns the keys of tickets; the first one signs. The default is a random key.
	TicketKeys func() [][]byte
	Log        *slog.Logger
}

// Stats counts what the proxy has done. All fields may be read at any time.
type Stats struct {
	FetchErrors    atomic.Uint64 `metric:"edge_cache_fetch_errors_total" help:"Fetches that got no response."`
	Fallbacks      atomic.Uint64 `metric:"edge_cache_fallbacks_total" help:"Responses from a fallback origin."`
	FallbackErrors atomic.Uint64 `metric:"edge_cache_fallback_errors_total" help:"Fallback origin failures."`
	Pages          atomic.Uint64 `metric:"edge_cache_error_pages_total" help:"Error pages sent because no origin responded."`
	Loops          atomic.Uint64 `metric:"edge_cache_loops_total" help:"Requests refused as forwarding loops."`
	ClientsDropped atomic.Uint64 `metric:"edge_cache_clients_gone_total" help:"Clients that disconnected mid-response."`
	Passing        atomic.Int64  `metric:"edge_cache_passing_encodings" help:"Uncached bodies being compressed."`
	SharedEvents   relay.HubStats
	Streams        atomic.Uint64 `metric:"edge_cache_encodings_streamed_total" help:"Bodies compressed while they were sent."`
	StreamsRefused atomic.Uint64 // bodies sent uncompressed because of the compression limits
}

// Proxy forwards requests to origins. It is safe for concurrent use.
type Proxy struct {
	name                            string
	viaValue                        string // the Via value for responses received over HTTP/1.1
	loopID                          string
	loopToken                       string // the part of loopID that survives reformatting
	origin                          Origin
	isUnframed                      func(*http.Response) bool
	isLocalOrigin, isReadOnlyOrigin func(origin string) bool
	log                             *slog.Logger
	stats                           Stats
	compressLimiter                 *compress.Limiter
	tickets                         *ticket.Signer
	eventHubs                       *relay.Hubs[sharedStreamHeader]

	backgroundCtx    context.Context // ends with Close
	cancelBackground context.CancelFunc
}

// New returns a Proxy. It starts nothing.
func New(cfg Config) *Proxy {
	random := make([]byte, 8)
	_, _ = rand.Read(random) // never fails
	name, id := cmp.Or(cfg.Name, "edge"), hex.EncodeToString(random)
	p := &Proxy{
		name: name, viaValue: "1.1 " + name, loopID: name + ";id=" + id, loopToken: id, tickets: ticket.NewSigner(cfg.TicketKeys),
		origin: cfg.Origin, isUnframed: cfg.Unframed, isLocalOrigin: cfg.Local, isReadOnlyOrigin: cfg.ReadOnly,
		compressLimiter: cmp.Or(cfg.Streams, compress.NewMachineLimiter()), log: cmp.Or(cfg.Log, slog.New(slog.DiscardHandler)),
	}
	p.backgroundCtx, p.cancelBackground = context.WithCancel(context.Background())
	p.eventHubs = relay.NewHubs[sharedStreamHeader](p.backgroundCtx, &p.stats.SharedEvents)
	return p
}

// Close ends WebSockets and shared event streams.
func (p *Proxy) Close() {
	p.cancelBackground()
	p.eventHubs.Wait()
}

// Stats returns the counters.
func (p *Proxy) Stats() *Stats { return &p.stats }

// IsLocal reports whether an origin is on this machine.
func (p *Proxy) IsLocal(origin string) bool { return p.isLocalOrigin != nil && p.isLocalOrigin(origin) }

// AppendCredentials is cachekey.AppendCredentials for a fetch from an origin, which may see none.
func (p *Proxy) AppendCredentials(names []string, r *message.Request, origin string) []string {
	all := cachekey.AppendCredentials(names, r)
	if len(all) > len(names) && p.isReadOnly(origin) {
		return names
	}
	return all
}

// isReadOnly reports whether an origin is a directory, a bucket or a published site. These see no credentials.
func (p *Proxy) isReadOnly(origin string) bool {
	return p.isReadOnlyOrigin != nil && p.isReadOnlyOrigin(origin)
}

// IsUnframed reports whether the end of a body looks the same as a broken connection.
func (p *Proxy) IsUnframed(resp *http.Response) bool {
	return p.isUnframed != nil && p.isUnframed(resp)
}

// LoopField returns the CDN-Loop header that IsForwardingLoop recognises.
func (p *Proxy) LoopField() message.Field { return message.Field{"cdn-loop", p.loopID} }

// Origin sends requests to the configured origins.
type Origin interface {
	// Forward returns the response headers as a list that the caller owns.
	Forward(message.OriginRequest) (*http.Response, []message.Field, error)
}

// IsForwardingLoop reports whether the request has already passed through this node (RFC 8586).
func (p *Proxy) IsForwardingLoop(r *message.Request) bool {
	for _, f := range r.Fields {
		if f.Name == "cdn-loop" && strings.Contains(f.Value, p.loopToken) {
			return true
		}
	}
	return false
}

// CacheStatus returns the Cache-Status header for r.Outcome.
func (p *Proxy) CacheStatus(r *message.Request) message.Field {
	o := &r.Outcome
	if r.Route.StatusKey && cachekey.IsKeyable(r) {
		o.Key = string(cachekey.AppendURL(nil, r))
	}
	return message.Field{"cache-status", r.CacheStatus(p.name)}
}
