package cache

import (
	"edgecdn/cache/store"
	"edgecdn/route"
)

// smallPublished reports whether a body of this length is a published file that fits in
// memory. It is on this node's disk already, so the disk tier need not have it.
func (f *fill) smallPublished(length int64) bool {
	rt := f.request.Route
	return rt.Origin == route.Published && len(rt.Fallbacks) == 0 && rt.Version(f.request.Host) != "" && length >= 0 && length <= store.BodyMax
}
