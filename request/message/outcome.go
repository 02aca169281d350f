package message

import (
	"strconv"

	"edgecdn/internal/reason"
	"edgecdn/request/relay"
)

// Fwd is the reason why a request was forwarded, as a token of RFC 9211 2.2. The same tokens appear in
// Cache-Status, the access log, metric labels and test names.
type Fwd string

// The reasons of RFC 9211 2.2.
const (
	FwdNone     Fwd = ""
	FwdBypass   Fwd = "bypass"
	FwdMethod   Fwd = "method"
	FwdURIMiss  Fwd = "uri-miss"
	FwdVaryMiss Fwd = "vary-miss"
	FwdMiss     Fwd = "miss"
	FwdRequest  Fwd = "request"
	FwdStale    Fwd = "stale"
	FwdPartial  Fwd = "partial"
)

// Outcome records how a request was served.
type Outcome struct {
	Hit       bool
	Fwd       Fwd
	FwdStatus int   // the origin's status if it differs from the one sent, else 0
	Stored    bool  // the forwarded response was stored
	Collapsed bool  // waited for another request's fetch
	HasTTL    bool  // TTL has been set
	TTL       int64 // seconds of freshness left; negative when stale
	Detail    reason.Reason
	// Key is the URL part of the cache key, if the route shows it.
	Key string
	// Tier is the source of the body: "memory", "disk", "peer", or "" for the origin.
	Tier string
	// Lasting is the kind of long-lived connection that the response started, or 0.
	Lasting relay.Kind
	// HasGRPC reports whether GRPC holds the status of a gRPC call.
	HasGRPC bool
	GRPC    relay.Code
}

// SharedFetch reports whether a response with this status came from another request's successful fetch.
func (o *Outcome) SharedFetch(status int) bool {
	return o.Collapsed && o.HasTTL && o.Detail != reason.StaleIfError && status < 500
}

// OutcomeTokens lists every value that Token returns.
var OutcomeTokens = []string{"none", "hit", "bypass", "method", "uri-miss", "vary-miss", "miss", "request", "stale", "partial"}

// Token returns "hit", the forward reason, or "none" if the cache was not involved (edge's own redirects,
// refusals and errors).
func (o *Outcome) Token() string {
	switch {
	case o.Hit:
		return "hit"
	case o.Fwd != FwdNone:
		return string(o.Fwd)
	}
	return "none"
}

// appendSFString appends a structured field string (RFC 9651 3.3.3). It percent-encodes bytes that the
// format does not allow.
func appendSFString(b []byte, s string) []byte {
	b = append(b, '"')
	for i := range len(s) {
		switch c := s[i]; {
		case c == '"' || c == '\\':
			b = append(b, '\\', c)
		case c < ' ' || c > '~':
			b = append(b, '%', hexDigits[c>>4], hexDigits[c&15])
		default:
			b = append(b, c)
		}
	}
	return append(b, '"')
}

const hexDigits = "0123456789ABCDEF"

// AppendStatus appends the member that this cache adds to Cache-Status
// (RFC 9211 2), such as `edge; fwd=uri-miss; stored; ttl=60`.
func (o *Outcome) AppendStatus(b []byte, name string) []byte {
	b = append(b, name...)
	if o.Hit {
		b = append(b, "; hit"...)
	}
	if o.Fwd != FwdNone {
		b = append(append(b, "; fwd="...), o.Fwd...)
	}
	if o.FwdStatus != 0 {
		b = strconv.AppendInt(append(b, "; fwd-status="...), int64(o.FwdStatus), 10)
	}
	if o.HasTTL {
		b = strconv.AppendInt(append(b, "; ttl="...), o.TTL, 10)
	}
	if o.Stored {
		b = append(b, "; stored"...)
	}
	if o.Collapsed {
		b = append(b, "; collapsed"...)
	}
	if o.Key != "" {
		b = appendSFString(append(b, "; key="...), o.Key)
	}
	if o.Detail != reason.None {
		b = append(append(b, "; detail="...), o.Detail.String()...)
	}
	return b
}

// SetGRPC records the final status of a gRPC call.
func (o *Outcome) SetGRPC(code relay.Code) { o.HasGRPC, o.GRPC = true, code }
