package route

import (
	"errors"
	"slices"
	"time"
)

// What Match may answer instead of a Route.
var (
	// ErrNoHost: no configured host has this name (421 to the client).
	ErrNoHost = errors.New("route: no such host")
	// ErrNoRoute: the host has no origin for this path (404 to the client).
	ErrNoRoute = errors.New("route: no such path")
	// ErrAmbiguous: an origin could read the path as one with other rules (400 to the client).
	ErrAmbiguous = errors.New("route: ambiguous path")
)

// Route is the compiled policy of a host and path. Immutable: a reload makes
// new ones, and requests under way keep theirs.
type Route struct {
	Host    string // the host's first configured name: a bounded label
	Pattern string // the path pattern, "/*" for the host's own policy
	// HostIndex numbers the hosts of a Table from 0, for counters without maps.
	HostIndex int
	// Matched has bit i set if rule i of the host was applied.
	Matched uint64
	// Shares: some path of the host has a Key without Host, this or another.
	SharesKeys bool
	// Preview: the request's host names a preview, which shares nothing with other names.
	Preview bool

	// KeysSince is set by Table.SetKeysSince.
	KeysSince KeysSince

	// Fallbacks are the origins that are asked in turn after Origin.
	Fallbacks []string
	// Credentials that a request must have.
	Credentials Credentials
	// Copied has the fields of every access.ask.copy of the host, in lower case.
	Copied []string
	// ClientCA is the file of authorities of client certificates, "" for none.
	ClientCA string
	// HSTS is the value of Strict-Transport-Security, "" for none.
	HSTS string

	// Origin is "" where a host only redirects: what no redirect takes is 404.
	Origin  string
	Methods []string // nil: see Allows
	Purge   bool     // PURGE is let in, to be answered by the edge
	// PurgeFrom has the clients from which PURGE is let in without a token.
	PurgeFrom Addresses
	// IdempotencyKey: a request with that field may be sent to the origin again.
	IdempotencyKey bool
	// GraphQL: queries are cached, those sent by POST too.
	GraphQL bool
	// Upgrade lists the protocols besides WebSocket that clients may switch to.
	Upgrade []string
	// GRPCWeb is nil where gRPC-Web is not translated.
	GRPCWeb *GRPCWeb
	// Access is nil where every client may ask as often as it likes.
	Access *Clients
	// ShareEvents: clients share the origin's event stream, of which EventsReplay bytes are kept.
	ShareEvents  bool
	EventsReplay int64
	// BodyBytes that a request may have; 0 where the server's limit holds.
	BodyBytes int64
	Request   Fields // names in lower case; Removes, then Set, then Add
	Response  Fields // as Request

	Bypass bool
	// NoShare: other nodes are neither asked nor answered.
	NoShare bool
	// Key has Headers in lower case, Headers and Cookies sorted and without
	// duplicates, and Host and Only set. Its Query is applied by AppendQuery.
	Key                  Key
	Cookies              CookiePatterns // that are part of the key beside Key.Cookies
	Freshness            []Freshness    // applied by Lifetime, Ignores and CacheControl
	SetsCacheControl     bool           // CacheControl may say something
	StaleWhileRevalidate time.Duration
	StaleIfError         time.Duration
	MaxBytes             int64
	RequestDirectives    bool
	StripSetCookie       bool
	Targets              []string            // names in lower case
	Groups               []string            // as Targets
	Vary                 map[string][]string // names in lower case
	NoStoreHeaders       []string            // names in lower case
	StatusKey            bool
	// Codings that the edge makes, bit i for Codings[i]; see Compressible.
	Codings          uint8
	CompressBytesMin int64 // bodies under it are not encoded
	CompressPassing  bool  // what is not stored is encoded too
	Dictionary       bool  // dictionary compression is on; see AllowsDeltas

	// RulesKey stands for the rules that changed what is asked for or stored, where
	// requests for one URL may fall under different ones; "" for none. It is part of the key,
	// as the client's country is with KeyCountry.
	RulesKey   string
	KeyCountry bool
	// Literal: origins must not try other names for the path, because one is restricted.
	Literal bool
	// TopNotFound: only the 404 page at the top of a site may be used, because a nearer one is restricted.
	TopNotFound bool
	// Respond is what the edge answers itself, nil where it does not.
	Respond *FixedResponse

	base      *base       // nil for hosts whose redirects and routes look at URLs alone
	captures  *conditions // whose wildcards rewrites speak of
	rewrite   *rewriter
	redirects []redirect
	lifetimes []lifetime
	query     query
	allow     string

	guarded
	limited *limitedRoutes // see limitedBy

	compressTypes []string

	published                   bool // see Version
	version                     func(host string) string
	requestEdits, responseEdits []Edit
	securityEdits               []Edit
	replace                     *Replace

	fallbackStatuses  []int
	errorOriginStatus int // see StatusAt
	fallbackRewrite   *rewriter
	outagePage        ErrorPage
	errorPages        map[string]ErrorPage // by status or class
}

// defaultMethods is what Allow fields say where no methods are configured.
const defaultMethods = "GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS"

// Allows reports whether the route lets a method in. Without configured methods
// all are, but for CONNECT, which asks for a tunnel, and TRACE, which shows a
// client's fields to scripts. GET lets HEAD in too. PURGE is for the edge itself
// and has its own switch.
func (r *Route) Allows(method string) bool {
	if r.IsPurge(method) {
		return r.Purge || len(r.PurgeFrom) > 0
	}
	if r.Methods == nil {
		return method != "CONNECT" && method != "TRACE"
	}
	return slices.Contains(r.Methods, method)
}

// AllowField returns the value of the Allow field that a 405 must carry
// (RFC 9110 15.5.6).
func (r *Route) AllowField() string { return r.allow }
