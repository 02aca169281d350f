package gate

// requestid.go assigns request IDs. No ID is generated for an inline cache hit.

import (
	"slices"
	"strings"

	"edgecdn/internal/trace"
	"edgecdn/request/message"
)

// idBytesMax is the longest ID that is accepted from a trusted proxy.
const idBytesMax = 128

// startTrace starts the request's trace and assigns its ID, unless it already has a trace.
func (x *Exchange) startTrace() {
	if x.listener.hooks.Observe != nil && x.Request.Trace == nil {
		x.trace.Start(x.ID())
		x.Request.Trace = &x.trace
	}
}

// ID returns the request ID. An inline hit has one only if a trusted proxy sent it.
func (x *Exchange) ID() string {
	if x.Request.Trace != nil || !x.Request.ViaTrustedProxy {
		return x.Request.Trace.ID()
	}
	id, _ := x.Request.Field(trace.IDField)
	if len(id) > idBytesMax || strings.ContainsFunc(id, func(c rune) bool { return c <= ' ' || c > '~' }) {
		return ""
	}
	return id
}

// appendID adds the request ID to the response headers, unless the response is a hit, the origin has
// set an ID, or the route removes that header.
func (x *Exchange) appendID(fields []message.Field) []message.Field {
	r := &x.Request
	if r.Trace == nil || r.Outcome.Hit || r.Route != nil && r.Route.Response.Removes(trace.IDField) ||
		slices.ContainsFunc(fields, func(f message.Field) bool { return f.Name == trace.IDField }) {
		return fields
	}
	return append(fields, message.Field{Name: trace.IDField, Value: r.Trace.ID()})
}
