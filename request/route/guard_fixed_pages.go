package route

// guard_fixed_pages.go applies the guard to the pages that an origin serves for unknown paths: a try entry without {path},
// and the top 404 page of a published site. The public paths of a protected application need such a page too, so
// only a restriction that singles it out counts.

import (
	"slices"
	"strings"

	"edgecdn/request/pattern"
)

// checkFixedPages checks the pages that an origin may serve whatever the path.
func (in *accessCheck) checkFixedPages(origin string) accessFindings {
	if !in.limitsFixedPages || !in.request.isRead() {
		return unrestricted
	}
	return in.walkFixedPages(checkScope{origin: origin})
}

// findLimitedFixedPages sets limitsFixedPages, which spares most hosts the check.
func (g *guard) findLimitedFixedPages() {
	// Only a pattern for all paths matches the empty one.
	in := accessCheck{
		guard: g, pathBuffer: new(pathBuffer), effectiveRoute: g.host.rootRoute(), activeRuleMask: ^uint64(0),
	}
	g.limitsFixedPages = slices.ContainsFunc(g.host.origins, func(origin string) bool {
		return in.walkFixedPages(checkScope{origin: origin, anyRequest: true}) != unrestricted
	})
}

func (in *accessCheck) walkFixedPages(s checkScope) (found accessFindings) {
	l := in.layouts[s.origin]
	if l == nil {
		return unrestricted
	}
	s.fixedPage = true
	s.anyMethod = true
	s.ignoreBlockingRules = true // a front controller such as /index.php is often blocked for direct requests
	s.skipRewritingRoutes = true
	for _, entry := range l.Try {
		if !IsDerivedTry(entry) && in.bypassesForFile(entry, l, &s) {
			found |= restrictedFixedTry
		}
	}
	if l.NotFoundDepth > 0 && in.bypassesForFile(notFoundPage, l, &s) {
		found |= restrictedRootNotFound
	}
	return found
}

// singlesOut reports whether a route or rule limits the clients of page, in any spelling, but not those of the
// requested path.
func (in *accessCheck) singlesOut(page string) bool {
	defer in.release(in.mark())
	folded, _ := in.fold(page, allPathSyntaxes)
	for i := range in.rules {
		r := &in.rules[i]
		if in.activeRuleMask&r.maskBit == 0 {
			continue
		}
		matches := r.required.hasPath(page, nil) || r.foldedRequired.mayMatch(folded)
		limited := r.limitsClients && matches && !r.required.hasPath(in.path, nil)
		if limited || (r.opens && r.excluded.separates(page, in.path)) {
			return true
		}
	}
	return in.routeSinglesOut(strings.TrimSuffix(folded, "/"))
}

func (in *accessCheck) routeSinglesOut(folded string) bool {
	for end := range min(len(folded), in.host.list.longestFoldedLen) + 1 {
		whole := end == len(folded)
		if !whole && folded[end] != '/' {
			continue
		}
		for _, e := range in.host.list.byFoldedPattern[folded[:end]] {
			if (whole || e.isPrefix()) && e.limitingEntry != nil && !e.limitingEntry.contains(in.path) {
				return true
			}
		}
	}
	return false
}

// separates reports whether c matches one path, but not the other.
func (c *conditions) separates(matching, other string) bool {
	return c.hasPath(matching, nil) && !c.hasPath(other, nil)
}

// namesExactly reports whether c has a pattern without wildcards for path.
func (c *conditions) namesExactly(path string) bool {
	isPath := func(w pattern.Pattern) bool { return w.Literal() == path }
	return slices.ContainsFunc(c.paths, isPath)
}
