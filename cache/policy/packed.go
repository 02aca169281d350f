package policy

// packed.go reads stored headers in their encoded form. A decoded list would double the memory, and the
// garbage collector would have to scan it.

import (
	"iter"
	"slices"

	"edgecdn/internal/buffers"
	"edgecdn/request/message"
)

// packedFields is a header list as encoded by appendFields; the zero value is empty. It comes from pack
// or from a decoder, so it is well formed.
type packedFields struct{ encoded string }

// pack returns an encoded copy of a header list.
func pack(fields []message.Field) packedFields {
	if len(fields) == 0 {
		return packedFields{}
	}
	size := 2
	for _, f := range fields {
		size += len(f.Name) + len(f.Value) + 3
	}
	return packedFields{buffers.UnsafeString(appendFields(make([]byte, 0, size), fields))}
}

// packedFields validates a header list and returns it undecoded.
func (d *decoder) packedFields() packedFields {
	from := d.rest
	n := d.count()
	for range 2 * n {
		d.string()
	}
	if n == 0 || d.err != nil {
		return packedFields{}
	}
	return packedFields{from[:len(from)-len(d.rest)]}
}

func (p packedFields) empty() bool { return p.encoded == "" }

// appendEncoded appends the same bytes as appendFields.
func (p packedFields) appendEncoded(b []byte) []byte {
	if p.empty() {
		return appendFields(b, nil)
	}
	return append(b, p.encoded...)
}

// all yields the headers in order, without allocating.
func (p packedFields) all() iter.Seq[message.Field] {
	return func(yield func(message.Field) bool) {
		for _, rest := cutLength(p.encoded); rest != ""; {
			n, name := cutLength(rest)
			m, value := cutLength(name[n:])
			if !yield(message.UnwrapSource(message.Field{name[:n], value[:m]})) {
				return
			}
			rest = value[m:]
		}
	}
}

// cutLength reads a varint from the start of s. It runs on the hit path, so it does no validation.
func cutLength(s string) (n int, rest string) {
	for i := range len(s) {
		if n |= int(s[i]&0x7f) << (7 * uint(i)); s[i] < 0x80 {
			return n, s[i+1:]
		}
	}
	return 0, ""
}

// list returns the headers in a new list, on the caller's stack if the caller does not keep it.
func (p packedFields) list() []message.Field {
	return p.appendTo(make([]message.Field, 0, message.TypicalFieldCount))
}

func (p packedFields) appendTo(fields []message.Field) []message.Field {
	n, _ := cutLength(p.encoded)
	fields = slices.Grow(fields, n)
	for f := range p.all() {
		fields = append(fields, f)
	}
	return fields
}
