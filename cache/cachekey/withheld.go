package cachekey

// withheld.go lists the headers that a route's settings keep from the origin. They need not be in the key, so a
// response that another node has fetched with them may be personal.

import (
	"slices"
	"strings"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

var separatorsToHyphens = strings.NewReplacer("_", "-", ".", "-")

// WithheldHeaders returns the names of r's headers that its route removes or replaces in a shared fetch. Cookie
// counts even if r has none, because a stored response may have been fetched for a request that had one.
func WithheldHeaders(r *message.Request) (names []string) {
	if OnlyKeyCookies(r.Route) || withholds(r.Route, "cookie") {
		names = append(names, "cookie")
	}
	for _, f := range r.Fields {
		if f.Name != "cookie" && withholds(r.Route, f.Name) {
			names = append(names, f.Name)
		}
	}
	return names
}

// withholds reports whether the route removes or replaces a header, which may be spelt in another way.
func withholds(rt *route.Route, name string) bool {
	same := func(own string) bool { return route.SameHeaderName(own, name) }
	replaces := func(e route.Edit) bool { return e.Replaces && same(e.Name) }
	_, normalised := rt.Vary[name]
	return normalised || slices.ContainsFunc(rt.RequestEdits(), replaces) || slices.ContainsFunc(rt.Request.Remove, same) ||
		rt.Withholds(name) || rt.Request.Removes(separatorsToHyphens.Replace(name))
}
