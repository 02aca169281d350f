package route

import (
	"fmt"
	"slices"
	"strings"

	"edgecdn/internal/unit"
)

// Codings lists the content codings that edge can compress and decompress
// (RFC 9110 8.4.1), in the order of the bits of Route.Codings.
var Codings = [...]string{"br", "gzip", "zstd"}

const (
	compressBytesMinDefault = 1 * unit.KiB
	compressTypesMax        = 100
)

// compressTypesDefault are the media types that compress well: text, code, data, vector
// images, models and uncompressed fonts.
var compressTypesDefault = []string{
	"text/*", "application/javascript", "application/x-javascript", "application/json", "application/*+json",
	"application/xml", "application/*+xml", "application/yaml", "application/toml", "application/wasm",
	"application/vnd.apple.mpegurl", "application/x-mpegurl", "audio/mpegurl", "audio/x-mpegurl", "model/*+json", "model/*+xml",
	"image/svg+xml", "image/bmp", "image/x-icon", "image/vnd.microsoft.icon", "application/vnd.ms-fontobject", "font/ttf", "font/otf",
	"font/collection", "application/x-ndjson", "application/sql", "application/rtf", "application/postscript", "application/x-pem-file",
	"application/x-apple-aspen-config", "model/gltf-binary", "model/obj", "model/stl",
}

// grpcFramedTypes end in "+json" but are RPC streams, which compress each message themselves.
var grpcFramedTypes = []string{"application/grpc+json", "application/grpc-web+json", "application/connect+json"}

func (c *Compress) fillDefaults() {
	if c.Codings == nil {
		c.Codings = []string{"br", "zstd", "gzip"}
	}
	if c.Types == nil {
		c.Types = slices.Clone(compressTypesDefault)
	}
	if c.MinBytes == nil {
		c.MinBytes = new(compressBytesMinDefault)
	}
	setDefault(&c.Passing, false)
	setDefault(&c.Dictionary, false)
}

func (c *Compress) inherit(from *Compress) {
	if c.Codings == nil {
		c.Codings = from.Codings
	}
	if c.Types == nil {
		c.Types = from.Types
	}
	inherit(&c.MinBytes, from.MinBytes)
	inherit(&c.Passing, from.Passing)
	inherit(&c.Dictionary, from.Dictionary)
}

// compileCompress copies the settings into r.
func (r *Route) compileCompress(c *Compress) {
	for i, name := range Codings {
		if slices.Contains(c.Codings, name) {
			r.Codings |= 1 << i
		}
	}
	r.compressTypes = compileTypes(c.Types)
	r.CompressBytesMin, r.CompressUncached = int64(*c.MinBytes), *c.Passing
	r.Dictionary = *c.Dictionary
}

// AllowsDeltas reports whether Dictionary can take effect. Credentials rule it out, because a
// signature or a login service may allow one URL of a route and refuse another.
func (r *Route) AllowsDeltas() bool {
	return r.Origin == Published && r.replace == nil && !r.Credentials.Required()
}

// Compressible reports whether responses with this Content-Type are compressed.
// It is always false if the route has no codings.
func (r *Route) Compressible(contentType string) bool {
	return r.Codings != 0 && len(r.compressTypes) > 0 && hasType(r.compressTypes, contentType) && !hasType(grpcFramedTypes, contentType)
}

func validateCompress(at string, c *Compress, r reporter) {
	for k, name := range c.Codings {
		if !slices.Contains(Codings[:], name) {
			r.add(fmt.Sprintf("%s.codings[%d]", at, k), "%q is not a supported compression format: use br, zstd or gzip", name)
		}
	}
	if len(c.Types) > compressTypesMax {
		r.add(at+".types", "too many types (%d): the limit is %d", len(c.Types), compressTypesMax)
		return
	}
	validateTypes(at, c.Types, r)
	if c.MinBytes != nil && *c.MinBytes < 0 {
		r.add(at+".min_bytes", "%v is out of range: use a size such as 1KiB", *c.MinBytes)
	}
}

// compileTypes returns media types in lower case.
func compileTypes(types []string) []string {
	out := make([]string, len(types))
	for i, mediaType := range types {
		out[i] = strings.ToLower(mediaType)
		if !strings.HasSuffix(mediaType, "/*") {
			out[i] = strings.TrimSuffix(out[i], "*") // "text/html*" is text/html with any parameters
		}
	}
	return out
}

func validateTypes(at string, types []string, r reporter) {
	for k, mediaType := range types {
		major, minor, _ := strings.Cut(mediaType, "/")
		if !isToken(major) || strings.Contains(major, "*") || minor != "*" && !isToken(minor) {
			r.add(fmt.Sprintf("%s.types[%d]", at, k), "%q is not a valid media type: use a form such as text/css or image/*, without parameters", mediaType)
		}
	}
}
