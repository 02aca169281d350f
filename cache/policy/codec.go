package policy

// codec.go encodes a Response as the opaque header of a stored object. This is a stored format.

import (
	"encoding/binary"
	"errors"
	"fmt"
	"unsafe"

	"edgecdn/request/message"
)

// codecVersion is the first byte of an encoded header. An unknown version makes the object a miss.
const codecVersion = 1

// versionWithOptions is codecVersion followed by optional fields. The only one is a Vary marker's withdrawnAt.
const versionWithOptions, tagWithdrawnAt = 2, 1

// Kinds of stored headers.
const (
	kindResponse     = 1 // a response
	kindVary         = 2 // no body: lists the request headers that select a variant
	kindSliced       = 3 // no body: a response whose body is kept in slices
	kindCompressible = 4 // a response that may have compressed copies
)

var errEncoding = errors.New("cache: stored header is damaged or of an unknown version")

// Encode returns the stored form of a response or Vary marker.
func (p *Response) Encode() []byte {
	kind := byte(kindResponse)
	switch {
	case p.varyBy != nil:
		kind = kindVary
	case p.isManifest:
		kind = kindSliced
	case p.salt != "":
		kind = kindCompressible
	}
	b := append(make([]byte, 0, len(p.fields.encoded)+64), codecVersion, kind)
	if kind == kindVary {
		b = appendString(b, p.salt)
		b = binary.AppendUvarint(b, uint64(p.variantCount))
		b = binary.AppendUvarint(b, uint64(len(p.varyBy)))
		for _, name := range p.varyBy {
			b = appendString(b, name)
		}
		if p.withdrawnAt != 0 { // a release that cannot decode this has a miss, and no withdrawn variant
			b[0] = versionWithOptions
			b = appendString(append(b, tagWithdrawnAt), string(binary.AppendVarint(nil, p.withdrawnAt)))
		}
		return b
	}
	b = append(b, p.flags)
	for _, n := range []int64{int64(p.status), p.ageZeroAt, p.freshUntil, p.staleWhileRevalidate, p.staleIfError} {
		b = binary.AppendVarint(b, n)
	}
	b = p.fields.appendEncoded(b)
	b = appendFields(b, p.trailers)
	if p.isManifest {
		b = binary.AppendVarint(appendString(b, p.salt), p.slicedSize)
	} else if p.salt != "" {
		b = appendString(b, p.salt)
	}
	return b
}

// partHeaderBytesMax bounds the encoding of a PartHeader, which has one timestamp. A response has two.
const partHeaderBytesMax = 20

// EncodesResponse tells a response from a Vary marker or a PartHeader by the start and length of its encoding.
func EncodesResponse(start [2]byte, length int) bool {
	return start[0] == codecVersion && start[1] != kindVary && length > partHeaderBytesMax
}

func appendFields(b []byte, fields []message.Field) []byte {
	b = binary.AppendUvarint(b, uint64(len(fields)))
	for _, f := range fields {
		f = message.WrapSource(f)
		b = appendString(appendString(b, f.Name), f.Value)
	}
	return b
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// Decode parses the output of Encode. The Response keeps b, which must not change afterwards.
func Decode(b []byte) (*Response, error) {
	d := decoder{rest: unsafe.String(unsafe.SliceData(b), len(b))}
	version, kind := d.byte(), d.byte()
	p := &Response{}
	switch {
	case d.err == nil && version != codecVersion && (version != versionWithOptions || kind != kindVary):
		return nil, fmt.Errorf("%w: version %d", errEncoding, version)
	case kind == kindVary:
		p.salt = d.string()
		p.variantCount = uint16(d.uvarint())
		p.varyBy = make([]string, 0, 4)
		for range d.count() {
			p.varyBy = append(p.varyBy, d.string())
		}
		if version == versionWithOptions && d.byte() == tagWithdrawnAt {
			p.withdrawnAt = (&decoder{rest: d.string()}).varint()
		}
	case kind == kindResponse || kind == kindSliced || kind == kindCompressible:
		p.flags = d.byte()
		p.status = int(d.varint())
		p.ageZeroAt, p.freshUntil = d.varint(), d.varint()
		p.staleWhileRevalidate, p.staleIfError = d.varint(), d.varint()
		p.fields = d.packedFields()
		p.trailers = d.fields()
		if kind == kindSliced {
			p.isManifest, p.salt, p.slicedSize = true, d.string(), d.varint()
		}
		if kind == kindCompressible {
			p.salt = d.string()
		}
	default:
		d.err = errEncoding
	}
	if d.err == nil && d.rest != "" {
		d.err = errEncoding
	}
	if d.err != nil {
		return nil, d.err
	}
	p.precomputeFields()
	return p, nil
}

// decoder reads an encoded header and remembers the first error. The strings that it returns share
// memory with the input.
type decoder struct {
	rest string
	err  error
}

func (d *decoder) fail() { d.err, d.rest = errEncoding, "" }

func (d *decoder) byte() byte {
	if d.rest == "" {
		d.fail()
		return 0
	}
	c := d.rest[0]
	d.rest = d.rest[1:]
	return c
}

func (d *decoder) uvarint() uint64 {
	n := uint64(0)
	for shift := 0; shift < 64; shift += 7 {
		c := d.byte()
		n |= uint64(c&0x7f) << shift
		if c < 0x80 {
			return n
		}
	}
	d.fail()
	return 0
}

func (d *decoder) varint() int64 {
	n := d.uvarint()
	return int64(n>>1) ^ -int64(n&1)
}

// count reads the length of a list whose items take at least one byte each.
func (d *decoder) count() int {
	n := d.uvarint()
	if n > uint64(len(d.rest)) {
		d.fail()
		return 0
	}
	return int(n)
}

func (d *decoder) string() string {
	n := d.count()
	s := d.rest[:min(n, len(d.rest))]
	d.rest = d.rest[len(s):]
	return s
}

func (d *decoder) fields() []message.Field {
	n := d.count()
	if n == 0 {
		return nil
	}
	if 2*n > len(d.rest) { // each field has two strings of at least one encoded byte
		d.fail()
		return nil
	}
	fields := make([]message.Field, 0, n)
	for range n {
		fields = append(fields, message.Field{d.string(), d.string()})
	}
	return fields
}
