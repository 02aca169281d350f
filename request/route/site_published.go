package route

import "slices"

// Published is the name of the built-in origin that serves the files uploaded with `edge publish`. A
// configured origin with this name replaces it.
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

// SetVersions sets the function that returns the version of each host's published site. It calls
// source with a route of each host; source may return nil. Call it before the table is used.
func (t *Table) SetVersions(source func(*Route) func(host string) string) {
	for h := range t.hosts {
		h.publishedVersion = source(h.rootRoute())
	}
	t.kept.dropAll()
}

// Version returns the part of the cache key that changes with the published site, or "" if the route
// caches no published files. It must be read before the origin request is sent.
func (r *Route) Version(host string) string {
	if !r.cachesPublished || r.publishedVersion == nil {
		return ""
	}
	return r.publishedVersion(host)
}
