package cache

// published.go has what the cache does only for published sites, including their dictionary compression.

import (
	"edgecdn/cache/policy"
	"edgecdn/cache/store"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// isSmallPublishedFile reports whether a body of this length is a published file that fits in memory.
// Such a file is already on this node's disk, so the disk tier need not store it.
func (f *fill) isSmallPublishedFile(length int64) bool {
	return isPublished(f.request) && length >= 0 && length <= store.BodyMax
}

// isPublished reports whether r's response can only come from a published site.
func isPublished(r *message.Request) bool {
	return r.Route.Origin == route.Published && len(r.Route.Fallbacks) == 0 && r.Route.Version(r.Host) != ""
}

// hasContentETag reports whether p's ETag is the hash of its body. That holds for published files; a body
// with replaced text has no ETag.
func hasContentETag(r *message.Request, p *policy.Response) bool {
	return isPublished(r) && p.ETag() != ""
}

// Dictionaries implements dictionary compression (RFC 9842). Only routes with Dictionary use it.
type Dictionaries interface {
	// Announce adds the dictionary headers to a response. It runs on the hit path.
	Announce(header []message.Field, r *message.Request, status int) []message.Field
	// OffersDictionary reports whether Delta is worth calling. It runs on the hit path.
	OffersDictionary(r *message.Request) bool
	// Delta returns a smaller replacement for a 200 response, or a nil body.
	Delta(r *message.Request, header []message.Field, etag string, length int64) (newHeader []message.Field, body []byte)
}

// sendDelta sends p compressed with the client's dictionary, or reports false.
func (x *exchange) sendDelta(p *policy.Response, a *policy.Selection, now int64) bool {
	c, r := x.cache, x.r
	if !r.Route.Dictionary || a.Status != 200 || x.peerWriter != nil || p.IsImage() ||
		!c.dictionaries.OffersDictionary(r) {
		return false
	}
	x.recordPeerResponse()
	header, body := c.dictionaries.Delta(r, c.appendHeader(nil, r, p, a, p.SentAge(r.Route, now)), p.ETag(), a.Length)
	if body != nil {
		x.client.WriteHeader(a.Status, header)
		x.client.Write(body)
	}
	return body != nil
}
