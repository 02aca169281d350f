package message

// source.go records in a response's header which file a try list or a fallback has taken the response from, so that a
// purge of that file finds all copies.

import (
	"encoding/base64"
	"strings"
)

// SourceField is the name of the result of NewSource. Clients never receive it.
const SourceField = "edge-source"

// sourcePrefix begins a source's value, which is valid as a directive of Surrogate-Control.
const sourcePrefix = SourceField + `="`

// NewSource returns the field for a path at the origin. The path is encoded, so no part of it can pass for a directive.
func NewSource(path string) Field {
	return Field{SourceField, sourcePrefix + base64.RawURLEncoding.EncodeToString([]byte(path)) + `"`}
}

// Source returns the path of the first result of NewSource among fields.
func Source(fields []Field) (path string, ok bool) {
	value, _ := Get(fields, SourceField)
	encoded, ok := strings.CutPrefix(value, sourcePrefix)
	if !ok {
		return "", false
	}
	decoded, err := base64.RawURLEncoding.DecodeString(strings.TrimSuffix(encoded, `"`))
	return string(decoded), err == nil
}

// WrapSource returns a response's field as it is stored, and sent to other nodes. A source becomes a line of
// Surrogate-Control, which is the only header that release 0.13 keeps from clients too.
func WrapSource(f Field) Field {
	if f.Name == SourceField && strings.HasPrefix(f.Value, sourcePrefix) {
		f.Name = SurrogateControl
	}
	return f
}

// UnwrapSource reverses WrapSource, so that neither a 304 nor a header rule mixes a source with the origin's directives.
func UnwrapSource(f Field) Field {
	if f.Name == SurrogateControl && strings.HasPrefix(f.Value, sourcePrefix) {
		f.Name = SourceField
	}
	return f
}
