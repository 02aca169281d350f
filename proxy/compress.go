package proxy

// compress.go encodes what is not stored, while it passes, where the route asks for
// that.

import (
	"io"
	"net/http"
	"slices"

	"edgecdn/cache/compress"
	"edgecdn/cache/policy"
	"edgecdn/internal/buffers"
	"edgecdn/message"
	"edgecdn/relay"
	"edgecdn/route"
)

// passingMax bounds the bodies that are encoded while they pass; more are sent as they are.
const passingMax = 128

// passingCoding returns the coding that a response is to get on its way, -1 for none.
func (x *Exchange) passingCoding(resp *http.Response, fields []message.Field) int {
	rt := x.r.Route
	contentType, _ := message.Get(fields, "content-type")
	_, coded := message.Get(fields, "content-encoding")
	if !rt.CompressPassing || coded || resp.StatusCode != http.StatusOK || len(resp.Trailer) > 0 ||
		!rt.Compressible(contentType) || x.r.Outcome.Lasting == relay.GRPC || message.IsEventStream(fields) ||
		resp.ContentLength >= 0 && resp.ContentLength < rt.CompressBytesMin ||
		policy.NoTransform(fields) || policy.NoTransform(x.r.Fields) {
		return -1
	}
	weights := compress.ParseWeights(x.r.Fields)
	return weights.Best(weights.Accepted() & compress.Set(rt.Codings))
}

// codedFields returns the fields of a response whose body is sent in a coding.
func codedFields(r *message.Request, fields []message.Field, coding int) []message.Field {
	tag, _ := message.Get(fields, "etag")
	fields = slices.DeleteFunc(fields, func(f message.Field) bool { return compress.DescribesBytes(f.Name) })
	if tag != "" {
		fields = append(fields, message.Field{"etag", compress.ETag(r, tag, route.Codings[coding])})
	}
	if names, ok := policy.VaryNames(fields); ok && !slices.Contains(names, message.AcceptEncoding) {
		fields = append(fields, message.Field{"vary", "Accept-Encoding"})
	}
	return append(fields, message.Field{"content-encoding", route.Codings[coding]})
}

// copyCoded sends a body in a coding. What comes in pieces of a body without a length
// does not wait for the next.
func (x *Exchange) copyCoded(resp *http.Response, coding int) {
	encoder := compress.NewEncoder(x.w, coding, compress.Passing)
	buffer := buffers.Get()
	defer buffers.Put(buffer)
	for {
		n, err := resp.Body.Read(buffer[:])
		if _, failed := encoder.Write(buffer[:n]); failed != nil {
			x.ClientGone()
		}
		if err == io.EOF {
			break
		}
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		if n < len(buffer) && resp.ContentLength < 0 {
			if encoder.Flush() != nil {
				x.ClientGone()
			}
			x.flush()
		}
	}
	if encoder.Close() != nil {
		x.ClientGone()
	}
	encoder.Release()
}
