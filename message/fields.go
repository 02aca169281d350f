package message

// fields.go reads and edits header lists, and classifies methods and statuses.

import (
	"iter"
	"net/http"
	"slices"
	"strings"

	"edgecdn/relay"
)

// Field is one field line of a request or response. Names are lower case. It has no
// name of its own, so that lists go to origins and back as they are (Origin).
type Field = struct{ Name, Value string }

func Get(fields []Field, name string) (string, bool) {
	for i := range fields {
		if fields[i].Name == name {
			return fields[i].Value, true
		}
	}
	return "", false
}

func Values(fields []Field, name string) (values []string) {
	for i := range fields {
		if fields[i].Name == name {
			values = append(values, fields[i].Value)
		}
	}
	return values
}

// Set returns fields with one of that name, and no other.
func Set(fields []Field, name, value string) []Field {
	return append(Drop(fields, name), Field{name, value})
}

// Drop takes the fields of a name off a list, in place.
func Drop(fields []Field, name string) []Field {
	return slices.DeleteFunc(fields, func(f Field) bool { return f.Name == name })
}

// Without returns fields without those of a name.
func Without(fields []Field, name string) []Field {
	kept := make([]Field, 0, len(fields))
	for _, f := range fields {
		if f.Name != name {
			kept = append(kept, f)
		}
	}
	return kept
}

func Sort(fields []Field) {
	slices.SortStableFunc(fields, func(a, b Field) int { return strings.Compare(a.Name, b.Name) })
}

// AppendJoined appends the values of a field as one list, and what goes before another
// member.
func AppendJoined(b []byte, fields []Field, name string) []byte {
	at := len(b)
	for _, f := range fields {
		if f.Name == name {
			if len(b) > at {
				b = append(b, ", "...)
			}
			b = append(b, f.Value...)
		}
	}
	if len(b) > at {
		b = append(b, ", "...)
	}
	return b
}

// SameName reports whether CGI, PHP and WSGI read two lower-case header names as one: they do
// not distinguish "-", "_" and ".".
func SameName(a, b string) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range len(a) {
		if a[i] != b[i] && !(isSeparator(a[i]) && isSeparator(b[i])) {
			return false
		}
	}
	return true
}

func isSeparator(c byte) bool { return c == '-' || c == '_' || c == '.' }

// Cookies yields the names and values of the cookies of a request.
func Cookies(fields []Field) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for i := range fields {
			if fields[i].Name != "cookie" {
				continue
			}
			for rest := fields[i].Value; rest != ""; {
				var pair string
				pair, rest, _ = strings.Cut(rest, ";")
				if name, value, ok := strings.Cut(strings.Trim(pair, " \t"), "="); ok && !yield(strings.TrimRight(name, " \t"), value) {
					return
				}
			}
		}
	}
}

func IsEventStream(fields []Field) bool {
	contentType, _ := Get(fields, "content-type")
	return relay.IsEvents(contentType)
}

// Trailers returns the trailers that came after a body, sorted by name.
func Trailers(resp *http.Response) []Field {
	var fields []Field
	for name, values := range resp.Trailer {
		for _, value := range values {
			fields = append(fields, Field{strings.ToLower(name), value})
		}
	}
	Sort(fields)
	return fields
}

// IsConditional fields are answered by the cache and left out of its own fetches.
func IsConditional(name string) bool {
	switch name {
	case "if-match", "if-none-match", "if-modified-since", "if-unmodified-since", "range", "if-range":
		return true
	}
	return false
}

func DropConditions(fields []Field) []Field {
	return slices.DeleteFunc(fields, func(f Field) bool { return IsConditional(f.Name) })
}

// HasNoBody lists the final statuses that never have a body (RFC 9110 6.4.1).
func HasNoBody(status int) bool { return status == 204 || status == 304 }

func IsServerError(status int) bool {
	return status == 500 || status == 502 || status == 503 || status == 504
}

func IsUnsafe(method string) bool {
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		return false
	}
	return true
}

// AcceptEncoding is the name of that header.
const AcceptEncoding = "accept-encoding"

// SurrogateControl is the name of that header. Clients never receive it.
const SurrogateControl = "surrogate-control"

// UsualFields is how many fields a temporary list holds before it moves to the heap.
const UsualFields = 24
