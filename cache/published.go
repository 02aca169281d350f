package cache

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
