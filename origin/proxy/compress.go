package proxy

// compress.go compresses uncached responses on the fly, if the route enables that or a click has asked for the page.

import (
	"io"
	"net/http"
	"slices"

	"edgecdn/cache/compress"
	"edgecdn/cache/policy"
	"edgecdn/internal/buffers"
	"edgecdn/request/message"
	"edgecdn/request/relay"
	"edgecdn/request/route"
)

// OpenCompressionStream calls compress.Limiter.Open on the limiter that cached and uncached responses
// share, and counts the result.
func (p *Proxy) OpenCompressionStream(origin string, coding int, body string, length int64) *compress.Stream {
	stream := p.compressLimiter.Open(origin, coding, body, length)
	if stream == nil {
		p.stats.StreamsRefused.Add(1)
	} else {
		p.stats.Streams.Add(1)
	}
	return stream
}

// RefusesCompressionStream reports whether OpenCompressionStream would refuse any body of this length,
// and counts that as a refusal. It never blocks.
func (p *Proxy) RefusesCompressionStream(origin string, length int64) bool {
	full := p.compressLimiter.Refuses(origin, length)
	if full {
		p.stats.StreamsRefused.Add(1)
	}
	return full
}

// AllowCompression lets Relay compress a cacheable response, even if the route does not compress uncached ones.
func (x *Responder) AllowCompression() { x.cacheable = true }

// onTheFlyCoding returns the coding to apply on the fly, or -1.
func (x *Responder) onTheFlyCoding(resp *http.Response, fields []message.Field) int {
	rt := x.r.Route
	contentType, _ := message.Get(fields, "content-type")
	_, coded := message.Get(fields, "content-encoding")
	allowed := rt.CompressUncached || x.cacheable || (x.r.SafeClick && message.IsHTML(fields))
	if !allowed || coded || resp.StatusCode != http.StatusOK || len(resp.Trailer) > 0 ||
		!rt.Compressible(contentType) || x.r.Outcome.Lasting == relay.GRPC || message.IsEventStream(fields) ||
		resp.ContentLength >= 0 && resp.ContentLength < rt.CompressBytesMin ||
		policy.NoTransform(fields) || policy.NoTransform(x.r.Fields) {
		return -1
	}
	weights := compress.ParseWeights(x.r.Fields)
	cacheableLength := int64(-1)
	if x.cacheable {
		cacheableLength = resp.ContentLength
	}
	return weights.BestStreamed(weights.Accepted()&compress.Set(rt.Codings), cacheableLength)
}

// compressedHeaders adjusts response headers for a compressed body.
func (x *Responder) compressedHeaders(fields []message.Field, coding int) []message.Field {
	tag, _ := message.Get(fields, "etag")
	fields = slices.DeleteFunc(fields, func(f message.Field) bool { return compress.DependsOnCoding(f.Name) })
	derive := compress.ETag
	if x.cacheable { // later responses may come from a stored compressed copy
		derive = compress.StreamedETag
	}
	if tag != "" {
		fields = append(fields, message.Field{"etag", derive(x.r, tag, route.Codings[coding])})
	}
	if names, ok := policy.VaryNames(fields); ok && !slices.Contains(names, message.AcceptEncoding) {
		fields = append(fields, message.Field{"vary", "Accept-Encoding"})
	}
	return append(fields, message.Field{"content-encoding", route.Codings[coding]})
}

// copyCompressed compresses and sends a body. If the length is unknown, it flushes after each read, because
// the origin may pause there. A message stream is flushed after the header and each read, whatever its length.
func (x *Responder) copyCompressed(resp *http.Response, stream *compress.Stream) {
	x.proxy.stats.Passing.Add(1)
	defer x.proxy.stats.Passing.Add(-1)
	buffer := buffers.Get()
	defer buffers.Put(buffer)
	messages := x.r.Outcome.Lasting == relay.Stream
	if messages {
		x.Flush()
	}
	for {
		switch n, err := resp.Body.Read(buffer[:]); {
		case err == io.EOF:
			x.Write(stream.Finish(buffer[:n]))
			return
		case err != nil:
			x.AbortIncomplete(err)
		case messages || resp.ContentLength < 0 || x.r.SafeClick: // a browser draws the part of a page that it has
			x.Write(stream.Flush(buffer[:n]))
			x.Flush()
		default:
			x.Write(stream.Add(buffer[:n]))
		}
	}
}
