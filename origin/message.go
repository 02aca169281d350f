package origin

// message.go has the request that passes through the layers, and converts between header lists and maps.

import (
	"net/http"
	"strings"

	wire "edgecdn/internal/h1"
	"edgecdn/pool"
)

// Field is a field line, its name in lower case where it is not said otherwise. It has
// no name of its own, so that packages which know nothing of each other have the same.
type Field = struct{ Name, Value string }

// message is a request as it is to be sent. Of the http.Request's own header and Host
// nothing is looked at.
type message struct {
	*http.Request
	user pool.User
	host string
	// target is path and query in origin form behind the path of the origin's URL, or "*".
	target string
	fields []Field
	// keyed: Idempotency-Key is trusted to make a request idempotent.
	trustIdempotencyKey bool
	// grpc: it is a native gRPC call. acceptsEvents: the response may well be an event stream.
	grpc, acceptsEvents bool
	// cookie is nil without affinity.cookie.
	cookie *affinityCookie
	// early takes 1xx responses, nil for none.
	early func(status int, fields []Field)
	// h1 is memory for an HTTP/1.1 transaction, or nil.
	h1 *h1Transaction
}

// has says whether there is a field of that name, in whatever case.
func (m *message) has(name string) bool {
	for i := range m.fields {
		if len(m.fields[i].Name) == len(name) && strings.EqualFold(m.fields[i].Name, name) {
			return true
		}
	}
	return false
}

func firstValue(fields []Field, name string) string {
	for i := range fields {
		if len(fields[i].Name) == len(name) && strings.EqualFold(fields[i].Name, name) {
			return fields[i].Value
		}
	}
	return ""
}

// lowered converts a header map to a list with lower-case names.
func headerToFields(h http.Header) []Field {
	fields := make([]Field, 0, len(h)+4)
	for name, values := range h {
		for _, value := range values {
			fields = append(fields, Field{strings.ToLower(name), value})
		}
	}
	return fields
}

// mapOf makes the map that net/http has. Names come in lower case or as they are there.
func fieldsToHeader(fields []Field) http.Header {
	h := make(http.Header, len(fields))
	values := make([]string, len(fields))
	for i, f := range fields {
		name := wire.Canonical(f.Name)
		if existing, ok := h[name]; ok {
			h[name] = append(existing, f.Value)
			continue
		}
		values[i] = f.Value
		h[name] = values[i : i+1 : i+1]
	}
	return h
}
