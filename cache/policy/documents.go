package policy

// documents.go limits the guessed TTL of pages, feeds and data. Unlike static files, they change without
// notice, and a member often gets another one than a guest.

import (
	"strings"
	"time"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

// documentHeuristicMax is the longest guessed TTL of a document.
const documentHeuristicMax = 2 * time.Minute

// mediaTypeOf returns Content-Type in lower case, without parameters.
func mediaTypeOf(fields []message.Field) string {
	contentType, _ := message.Get(fields, "content-type")
	mediaType, _, _ := strings.Cut(contentType, ";")
	return strings.ToLower(strings.TrimSpace(mediaType))
}

// isDocument reports whether a response is HTML, XML or JSON, and not an image such as SVG.
func isDocument(fields []message.Field) bool {
	mediaType := mediaTypeOf(fields)
	syntax := mediaType[strings.LastIndexAny(mediaType, "/+")+1:]
	return (syntax == "html" || syntax == "xml" || syntax == "json") && !strings.HasPrefix(mediaType, "image/")
}

// IsGuessedDocument reports whether p is a document with a guessed TTL above zero.
func (p *Received) IsGuessedDocument(rt *route.Route) bool {
	ttl, explicit := p.lifetime(rt)
	return !explicit && ttl > 0 && isDocument(p.Fields)
}

// limitGuessedDocument applies the limit to a stored header. It is not part of its encoding, so it also holds for what
// an earlier release has stored.
func (p *Response) limitGuessedDocument(fields []message.Field) {
	if p.HasGuessedTTL() && isDocument(fields) {
		p.freshUntil = min(p.freshUntil, p.ageZeroAt+int64(documentHeuristicMax))
	}
}
