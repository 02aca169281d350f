package gate

// fieldnames.go converts header names between net/http's canonical form and the lower case of
// message.Field. Common names are converted without allocating.

import (
	"net/textproto"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// lowerNames and canonicalNames map each form of a name to the other. They are read-only.
var lowerNames, canonicalNames = nameTables(
	"accept", "accept-charset", "accept-encoding", "accept-language", "accept-ranges",
	"access-control-allow-credentials", "access-control-allow-headers", "access-control-allow-methods",
	"access-control-allow-origin", "access-control-expose-headers", "access-control-max-age",
	"access-control-request-headers", "access-control-request-method",
	"age", "allow", "alt-svc", "authorization", "cache-control", "cache-groups", "cache-status",
	"cache-tag", "cdn-cache-control", "cdn-loop", "connection", "content-disposition",
	"content-encoding", "content-language", "content-length", "content-location", "content-md5",
	"content-range", "content-security-policy", "content-type", "cookie",
	"cross-origin-embedder-policy", "cross-origin-opener-policy", "cross-origin-resource-policy",
	"date", "device-memory", "dnt", "downlink", "early-data", "ect", "etag", "expect", "expires",
	"forwarded", "from", "host", "if-match", "if-modified-since", "if-none-match", "if-range",
	"if-unmodified-since", "keep-alive", "last-modified", "link", "location", "max-forwards",
	"nel", "origin", "permissions-policy", "pragma", "priority", "proxy-authenticate",
	"proxy-authorization", "proxy-connection", "purpose", "range", "referer", "referrer-policy",
	"report-to", "retry-after", "rtt", "save-data", "sec-ch-ua", "sec-ch-ua-mobile",
	"sec-ch-ua-platform", "sec-fetch-dest", "sec-fetch-mode", "sec-fetch-site", "sec-fetch-user",
	"sec-purpose", "sec-websocket-accept", "sec-websocket-extensions", "sec-websocket-key",
	"sec-websocket-protocol", "sec-websocket-version", "server", "server-timing", "set-cookie",
	"strict-transport-security", "surrogate-control", "surrogate-key", "te", "timing-allow-origin",
	"traceparent", "tracestate", "trailer", "transfer-encoding", "upgrade",
	"upgrade-insecure-requests", "user-agent", "vary", "via", "viewport-width", "warning", "width",
	"www-authenticate", "x-content-type-options", "x-forwarded-for", "x-forwarded-host",
	"x-forwarded-proto", "x-frame-options", "x-real-ip", "x-request-id", "x-requested-with",
	"x-xss-protection",
)

func nameTables(names ...string) (lower, canonical map[string]string) {
	lower = make(map[string]string, len(names))
	canonical = make(map[string]string, len(names))
	for _, name := range names {
		c := textproto.CanonicalMIMEHeaderKey(name)
		lower[c], canonical[name] = name, c
	}
	return lower, canonical
}

func lowerName(canonical string) string {
	if name, ok := lowerNames[canonical]; ok {
		return name
	}
	return strings.ToLower(canonical)
}

func canonicalName(lower string) string {
	if name, ok := canonicalNames[lower]; ok {
		return name
	}
	return textproto.CanonicalMIMEHeaderKey(lower)
}

// isValidHeaderName reports whether a header name may be sent. net/http accepts a name with a trailing
// space from an origin, which would make the whole response malformed in HTTP/2 and HTTP/3.
func isValidHeaderName(canonical string) bool {
	_, known := lowerNames[canonical]
	return known || httpguts.ValidHeaderFieldName(canonical)
}
