package proxy

// compress.go compresses uncached responses on the fly, if the route enables that.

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

// onTheFlyMax limits concurrent on-the-fly compression. Further bodies are sent uncompressed.
const onTheFlyMax = 128

// onTheFlyCoding returns the coding to apply on the fly, or -1.
func (x *Exchange) onTheFlyCoding(resp *http.Response, fields []message.Field) int {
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

// compressedHeaders adjusts response headers for a compressed body.
func compressedHeaders(r *message.Request, fields []message.Field, coding int) []message.Field {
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

// copyCompressed compresses and sends a body. If the length is unknown, it flushes after each short read,
// and in a message stream after the header and every read.
func (x *Exchange) copyCompressed(resp *http.Response, coding int) {
	encoder := compress.NewEncoder(x.w, coding, compress.Passing)
	buffer := buffers.Get()
	defer buffers.Put(buffer)
	stream := x.r.Outcome.Lasting == relay.Stream
	if stream {
		x.flush()
	}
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
		if stream || n < len(buffer) && resp.ContentLength < 0 {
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
