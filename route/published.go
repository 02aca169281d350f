package route

import "slices"

// Published is the name of the built-in origin that serves what `edge publish` uploaded.
// A configured origin with this name takes its place.
const Published = "published"

// UsesPublished reports whether any policy of the host names the origin Published.
func (h *Host) UsesPublished() bool {
	return h.Policy.usesPublished() ||
		slices.ContainsFunc(h.Routes, func(p Path) bool { return p.usesPublished() }) ||
		slices.ContainsFunc(h.Rules, func(r Rule) bool { return r.usesPublished() })
}

func (p *Policy) usesPublished() bool {
	return p.Origin == Published || p.Fallback.Origin == Published || slices.Contains(p.Fallback.Origins, Published)
}

// storesPublished reports whether the cache may store published files under this policy.
func (p *Policy) storesPublished() bool {
	return p.Origin == Published || p.usesPublished() && slices.ContainsFunc(p.Fallback.Statuses, func(status int) bool { return status < 500 })
}

// SetVersions tells the routes where the version of their published site comes from. of is
// called with each route, and may return nil. Call it before the table is used.
func (t *Table) SetVersions(source func(*Route) func(host string) string) {
	for h := range t.hosts {
		for _, r := range h.routes() {
			r.version = source(r)
		}
	}
}

// Version returns the part of the cache key that changes with the published site, or "" if
// the route stores nothing of one. It must be read before the origin is asked.
func (r *Route) Version(host string) string {
	if !r.published || r.version == nil {
		return ""
	}
	return r.version(host)
}
