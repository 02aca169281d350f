package gate

// requestid.go assigns request IDs. Inline cache hits get none.

import (
	"slices"
	"strings"

	"edgecdn/internal/trace"
	"edgecdn/message"
)

// idBytesMax is the longest ID that is accepted from a trusted proxy.
const idBytesMax = 128

// startTrace gives the request its id, once.
func (x *Exchange) startTrace() {
	if x.listener.hooks.Observe != nil && x.Request.Trace == nil {
		x.trace.Start(x.ID())
		x.Request.Trace = &x.trace
	}
}

// ID returns the request's id. An inline hit has one only if a trusted proxy sent it.
func (x *Exchange) ID() string {
	if x.Request.Trace != nil || !x.trusted {
		return x.Request.Trace.ID()
	}
	id, _ := x.Request.Field(trace.IDField)
	if len(id) > idBytesMax || strings.ContainsFunc(id, func(c rune) bool { return c <= ' ' || c > '~' }) {
		return ""
	}
	return id
}

// appendID adds the id to the fields of a response, unless it is a hit, has an id from
// the origin, or the route removes the field.
func (x *Exchange) appendID(fields []message.Field) []message.Field {
	r := &x.Request
	if r.Trace == nil || r.Outcome.Hit || r.Route != nil && r.Route.Response.Removes(trace.IDField) ||
		slices.ContainsFunc(fields, func(f message.Field) bool { return f.Name == trace.IDField }) {
		return fields
	}
	return append(fields, message.Field{Name: trace.IDField, Value: r.Trace.ID()})
}
