// Package relay copies long-lived streams: WebSockets, server-sent events and gRPC calls.
// It finds the boundaries of their frames, events and messages, so that a stream can be limited,
// shared, or closed at a boundary. It is independent of caching and of the HTTP version.
package relay

import (
	"io"
	"slices"
	"strings"
)

// Kind is a kind of long-lived exchange. The zero value is an ordinary request.
type Kind uint8

// The kinds. Kinds is the length of an array indexed by Kind.
const (
	WebSocket Kind = iota + 1
	Events
	GRPC
	Stream // messages in another format, such as NDJSON
	Tunnel // an Upgrade to a protocol other than WebSocket
	NumKinds
)

// String returns the name in logs and metrics, "" for an ordinary request.
func (k Kind) String() string {
	return [NumKinds]string{"", "websocket", "events", "grpc", "stream", "tunnel"}[k]
}

// KindOf returns the kind of exchange that an origin's response starts. grpc is true if the request is
// a gRPC call.
func KindOf(status int, contentType string, grpc bool) Kind {
	switch {
	case status == 101:
		return WebSocket
	case status/100 != 2:
		return 0
	case IsEvents(contentType):
		return Events
	case grpc && IsGRPCType(contentType):
		return GRPC
	}
	return 0
}

var streamTypes = []string{
	"application/connect", "application/grpc-web", "application/grpc-web-text", "application/x-ndjson", "application/ndjson",
	"application/jsonl", "application/json-seq", "application/stream+json", "multipart/x-mixed-replace",
}

// IsStreamType reports whether a content type is a sequence of messages. Files have these types
// too, so a response is a Stream only if it has no length and is not being stored.
func IsStreamType(contentType string) bool {
	return slices.ContainsFunc(streamTypes, func(t string) bool { return hasType(contentType, t, "+; \t") })
}

// AllowSilence turns off the stall timeout of a body that supports it. Call it before the first Read.
func AllowSilence(body io.Reader) {
	if b, ok := body.(interface{ AllowSilence() }); ok {
		b.AllowSilence()
	}
}

// IsEvents reports whether a content type is text/event-stream.
func IsEvents(contentType string) bool { return hasType(contentType, "text/event-stream", "; \t") }

// AcceptsEvents reports whether an Accept field names text/event-stream.
func AcceptsEvents(accept string) bool {
	for member := range strings.SplitSeq(accept, ",") {
		if IsEvents(strings.TrimSpace(member)) {
			return true
		}
	}
	return false
}

// IsGRPC reports whether a request is a native gRPC call. gRPC-Web is not.
func IsGRPC(method, contentType string) bool { return method == "POST" && IsGRPCType(contentType) }

// IsGRPCType reports whether contentType is native gRPC.
func IsGRPCType(contentType string) bool { return hasType(contentType, "application/grpc", "+; \t") }

// hasType reports whether s is mediaType, alone or followed by one of the separators.
func hasType(s, mediaType, separators string) bool {
	n := len(mediaType)
	return len(s) >= n && strings.EqualFold(s[:n], mediaType) && (len(s) == n || strings.IndexByte(separators, s[n]) >= 0)
}
