package route

// prefetch.go compiles cache.prefetch.

import (
	"slices"
)

// Prefetch says when a browser may load a cached page before the click.
type Prefetch string

// The values of cache.prefetch.
const (
	PrefetchOff     Prefetch = "off"
	PrefetchOnPress Prefetch = "press"
	PrefetchOnHover Prefetch = "hover"
)

// IsOn reports whether p allows prefetching.
func (p Prefetch) IsOn() bool { return p == PrefetchOnPress || p == PrefetchOnHover }

func validatePrefetch(at string, p Prefetch, r reporter) {
	if p != "" && p != PrefetchOff && !p.IsOn() {
		r.add(at, "%q is not a valid prefetch mode: use off, press or hover", string(p))
	}
}

// usualPrefetch returns the value of Route.HostPrefetch.
func (h *Host) usualPrefetch() Prefetch {
	switch {
	case h.Cache.Prefetch.IsOn():
		return h.Cache.Prefetch
	case slices.ContainsFunc(h.Routes, func(p Path) bool { return p.Cache.Prefetch.IsOn() }),
		slices.ContainsFunc(h.Rules, func(r Rule) bool { return r.Cache.Prefetch.IsOn() }):
		return PrefetchOnPress
	}
	return ""
}
