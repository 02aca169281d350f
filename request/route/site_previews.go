package route

// A host with previews is compiled twice: for its exact names, and for its wildcards.

import (
	"slices"
	"strings"
)

func isWildcardName(name string) bool { return strings.HasPrefix(name, "*") }

// SiteNames returns the names that are not for previews.
func (h *Host) SiteNames() []string {
	return slices.DeleteFunc(slices.Clone(h.Names), func(name string) bool { return h.Previews && isWildcardName(name) })
}

// PreviewNames returns the names that are for previews.
func (h *Host) PreviewNames() []string {
	return slices.DeleteFunc(slices.Clone(h.Names), func(name string) bool { return !h.Previews || !isWildcardName(name) })
}

func (h *Host) validatePreviews(at string, r reporter) {
	if h.Previews && !slices.ContainsFunc(h.Names, isWildcardName) {
		r.add(at, `needs a wildcard in names, such as "*.preview.example.com"`)
	} else if h.Previews && !h.UsesPublished() {
		r.add(at, "needs origin: published")
	}
}

// compileRoute calls compilePolicy. For a preview it adds X-Robots-Tag: noindex, which no policy can
// override.
func compileRoute(p Policy, preview bool, sets AddressSets) *Route {
	if preview {
		p.Response = mergeFields(p.Response, Fields{Set: map[string]string{"x-robots-tag": "noindex"}})
	}
	r := compilePolicy(&p, sets)
	r.Preview = preview
	return r
}
