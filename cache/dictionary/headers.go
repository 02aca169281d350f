package dictionary

import (
	"encoding/base64"
	"net/http"
	"slices"
	"strings"

	"edgecdn/cache/compress"
	"edgecdn/publish"
	"edgecdn/request/message"
)

const useAsDictionary = "use-as-dictionary"

// Announce adds Use-As-Dictionary and Vary to the final header of a response. It allocates nothing.
func (*Compressor) Announce(header []message.Field, r *message.Request, status int) []message.Field {
	if status != http.StatusOK && status != http.StatusPartialContent && status != http.StatusNotModified || !r.Route.AllowsDeltas() {
		return header
	}
	if _, custom := message.Get(header, useAsDictionary); !custom {
		p, ok := hashPattern(r.Path())
		if !ok || r.Route.Response.Removes(useAsDictionary) {
			return header
		}
		if status != http.StatusPartialContent {
			header = append(header, message.Field{Name: useAsDictionary, Value: r.Join(`match="`, p.prefix, "*", p.suffix, `"`)})
		}
	}
	vary := message.Field{Name: "vary", Value: "Accept-Encoding, Available-Dictionary"}
	if i := slices.Index(header, message.Field{Name: "vary", Value: "Accept-Encoding"}); i >= 0 {
		header[i] = vary
		return header
	}
	return append(header, vary)
}

// OffersDictionary reports whether r offers a dictionary and is eligible for a delta. It allocates
// nothing.
func (*Compressor) OffersDictionary(r *message.Request) (offered bool) {
	for _, f := range r.Fields {
		switch f.Name {
		case "range", "if-match": // these refer to the uncompressed bytes
			return false
		case "available-dictionary":
			offered = true
		}
	}
	return offered && r.Method == http.MethodGet && r.Route.AllowsDeltas() && compress.ListsCoding(r.Fields, compress.DeltaCoding)
}

// offeredHash parses Available-Dictionary, a structured byte sequence.
func offeredHash(r *message.Request) (h publish.Hash, ok bool) {
	text, opened := strings.CutPrefix(strings.Join(message.Values(r.Fields, "available-dictionary"), ","), ":")
	text, closed := strings.CutSuffix(text, ":")
	sum, err := base64.RawStdEncoding.DecodeString(strings.TrimSuffix(text, "="))
	if !opened || !closed || err != nil || len(sum) != len(h) {
		return h, false
	}
	return publish.Hash(sum), true
}

// isReadable reports whether the requesting page may read the response. If it may not, the size of a
// delta would leak information about the content (RFC 9842 9.3.3).
func isReadable(r *message.Request, header []message.Field) bool {
	site, hasSite := r.Field("sec-fetch-site")
	mode, hasMode := r.Field("sec-fetch-mode")
	if !hasSite || site == "same-origin" || !hasMode || mode == "navigate" || mode == "same-origin" {
		return true
	}
	origin, _ := r.Field("origin")
	allowed, _ := message.Get(header, "access-control-allow-origin")
	return mode == "cors" && origin != "" && (allowed == "*" || allowed == origin)
}

func forbidsTransform(header []message.Field) bool {
	return slices.ContainsFunc(header, func(f message.Field) bool {
		return f.Name == "cache-control" && strings.Contains(strings.ToLower(f.Value), "no-transform")
	})
}
