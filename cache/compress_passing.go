package cache

// compress_passing.go encodes what is not stored, while it passes, where the route asks for
// that.

import (
	"io"
	"net/http"
	"slices"

	"edgecdn/route"
)

// passingMax bounds the bodies that are encoded while they pass; more are sent as they are.
const passingMax = 128

// passingCoding returns the coding that a response is to get on its way, -1 for none.
func (x *exchange) passingCoding(resp *http.Response, fields []Field) int {
	rt := x.r.Route
	contentType, _ := fieldValue(fields, "content-type")
	_, coded := fieldValue(fields, "content-encoding")
	if !rt.CompressPassing || coded || resp.StatusCode != http.StatusOK || len(resp.Trailer) > 0 ||
		!rt.Compressible(contentType) || x.r.Outcome.Lasting != 0 || isEvents(fields) ||
		resp.ContentLength >= 0 && resp.ContentLength < rt.CompressBytesMin ||
		parseControl(fields, "cache-control").noTransform || parseControl(x.r.Fields, "cache-control").noTransform {
		return -1
	}
	weights := codingWeights(x.r.Fields)
	return weights.best(weights.accepted() & accepted(rt.Codings))
}

// codedFields returns the fields of a response whose body is sent in a coding.
func codedFields(r *Request, fields []Field, coding int) []Field {
	p := &response{}
	p.etag, _ = fieldValue(fields, "etag")
	a := &answer{status: http.StatusOK, coding: route.Codings[coding]}
	fields = slices.DeleteFunc(fields, func(f Field) bool { return describesBytes(f.Name) })
	if tag := a.tagOf(r, p); tag != "" {
		fields = append(fields, Field{"etag", tag})
	}
	if names, ok := varyNames(fields); ok && !slices.Contains(names, acceptEncoding) {
		fields = append(fields, Field{"vary", "Accept-Encoding"})
	}
	return append(fields, Field{"content-encoding", a.coding})
}

// copyCoded sends a body in a coding. What comes in pieces of a body without a length
// does not wait for the next.
func (x *exchange) copyCoded(resp *http.Response, coding int) {
	made := x.cache.passingEncoders.Get().(*encoders)
	encoder, err := made.encoder(coding, x.w)
	if err != nil {
		panic(http.ErrAbortHandler) // no such encoder: its settings are constants
	}
	buffer := copyBuffers.Get().(*[copyBytes]byte)
	defer copyBuffers.Put(buffer)
	for {
		n, err := resp.Body.Read(buffer[:])
		if _, failed := encoder.Write(buffer[:n]); failed != nil {
			x.dropped()
		}
		if err == io.EOF {
			break
		}
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		if n < len(buffer) && resp.ContentLength < 0 {
			if encoder.Flush() != nil {
				x.dropped()
			}
			x.flush()
		}
	}
	if encoder.Close() != nil {
		x.dropped()
	}
	encoder.Reset(io.Discard) // it must not hold on to the client
	x.cache.passingEncoders.Put(made)
}
