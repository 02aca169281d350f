package route

// derived.go applies the guard to the other paths of the content that a request gets: the
// result of a rewrite, try candidates, index files and precompressed copies. They all follow
// from the configuration, so they are checked before the cache lookup.

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
)

// finding is the set of results of checking derived paths.
type finding uint8

const (
	unrestricted finding = 0
	// restrictedGuess: only an unlikely try candidate is restricted. With a password on
	// "*.html", /a.css must be served, but never from a.css.html.
	restrictedGuess finding = 1
	// restrictedNotFound: the 404 page of one of the path's directories is restricted.
	restrictedNotFound finding = 2
	// twoReadings: origins disagree on which route or rules the path has.
	ambiguousPath finding = 4
	restricted    finding = 8
)

// inspectDerived is the part of inspect for derived paths.
func (in *inspection) inspectDerived() (*Route, error) {
	found := in.checkOrigin(in.applied.Origin)
	for _, origin := range in.applied.Fallbacks {
		found |= in.checkOrigin(origin)
	}
	switch {
	case found&restricted != 0:
		return nil, ErrAmbiguous
	case found != unrestricted:
		return in.applied.limitedBy(found), nil
	}
	return in.applied, nil
}

// limitedRoutes has the results of limitedBy.
type limitedRoutes [restricted]atomic.Pointer[Route]

// limitedBy returns r with Literal, TopNotFound or Bypass set. It has its own cache key, because
// other clients may be allowed to get the restricted file.
func (r *Route) limitedBy(f finding) *Route {
	if r.limited[f].Load() == nil {
		out := *r
		if out.Literal = f&restrictedGuess != 0; out.Literal {
			out.RulesKey += "literal"
		}
		if out.TopNotFound = f&restrictedNotFound != 0; out.TopNotFound {
			out.RulesKey += "top404"
		}
		out.Bypass = out.Bypass || f&ambiguousPath != 0
		r.limited[f].CompareAndSwap(nil, &out)
	}
	return r.limited[f].Load()
}

// findings returns the argument of the limitedBy that made r.
func (r *Route) findings() (f finding) {
	if r.Literal {
		f |= restrictedGuess
	}
	if r.TopNotFound {
		f |= restrictedNotFound
	}
	return f
}

// checkOrigin checks what the request can get from one origin.
func (in *inspection) checkOrigin(origin string) finding {
	if origin == "" {
		return unrestricted
	}
	defer in.release(in.mark())
	s := scope{origin: origin, anyMethod: in.applied.allow != in.host.root.allow}
	found := in.checkFiles(in.join(in.path), &s)
	w, hostwide := in.applied.rewriteAt(origin), in.host.root.rewriteAt(origin)
	if w == nil && hostwide == nil {
		return found
	}
	// A front controller such as /index.php is often blocked for direct requests.
	s.rewritten, s.ignoreBlocks = true, w != nil && w.fixed()
	check := func(path string) {
		if in.evadesAs(path, &s) {
			found = restricted
		} else if path != in.path {
			found |= in.checkFiles(path, &s)
		}
	}
	served := in.rewritten(cmp.Or(w, &rewriter{}), in.request.Target, in.applied.captures)
	// Patterns name the paths that clients send, so the host's own rewrite is undone.
	if hostwide != nil && hostwide.to == nil {
		if rest, ok := in.cutFolder(served, hostwide.add); ok {
			check(rest)
			check(in.join(hostwide.strip, rest))
		}
	}
	s.skipRewriting = true
	check(served)
	return found
}

// checkFiles checks the files that the origin may serve for a path.
func (in *inspection) checkFiles(path string, s *scope) (found finding) {
	l := in.layouts[s.origin]
	if l == nil || l.Index == "" && len(l.Try) == 0 || in.request.Method != http.MethodGet && in.request.Method != http.MethodHead {
		return unrestricted
	}
	for _, entry := range l.entries() {
		before, after, derived := strings.Cut(entry, PathPlaceholder)
		sibling := after != "" && after[0] != '/'
		if !derived || sibling && path == "/" { // nobody has a page named "/.html"
			continue
		}
		if !in.evadesFile(in.join(before, TryStem(path, after), after), l, s) {
			continue
		}
		guess := before != "" || after != "" && hasExtension(path) || sibling && strings.HasSuffix(path, "/")
		if !guess || !slices.Contains(l.Try, PathPlaceholder) {
			return restricted
		}
		found = restrictedGuess
	}
	if l.SecondIndex != "" && strings.HasSuffix(path, "/") && in.evadesFile(in.join(path, l.SecondIndex), l, s) {
		found = restrictedGuess
	}
	return found | in.checkNotFoundPages(path, l.NotFoundDepth, s)
}

// checkNotFoundPages checks the 404 pages in the first directories of a path. Unlike in evadesAs,
// access to the path itself says nothing about them.
func (in *inspection) checkNotFoundPages(path string, depth int, s *scope) finding {
	defer in.release(in.mark())
	for i := 1; i < len(path) && depth > 0; i++ {
		if path[i] != '/' {
			continue
		}
		depth--
		if page := in.join(path[:i], "/404.html"); in.evades(page, in.host.find(page), in.active, s) {
			return restrictedNotFound
		}
	}
	return unrestricted
}

// evadesFile checks every path under which the origin serves a file.
func (in *inspection) evadesFile(file string, l *Layout, s *scope) bool {
	if strings.HasSuffix(file, "/") {
		file = in.join(file, l.Index)
	}
	if in.evadesNames(file, l, s) {
		return true
	}
	return slices.ContainsFunc(l.Compressed, func(suffix string) bool {
		plain, ok := cutSuffixFold(file, suffix)
		return ok && in.evadesNames(plain, l, s)
	})
}

// evadesNames undoes the index and each try entry, and checks the paths that result.
func (in *inspection) evadesNames(file string, l *Layout, s *scope) bool {
	defer in.release(in.mark())
	last := ""
	for _, entry := range l.entries() {
		before, after, derived := strings.Cut(entry, PathPlaceholder)
		name, ok := in.cutFolder(file, before)
		if !derived || !ok {
			continue
		}
		if name != last {
			directory, ok := cutSuffixFold(name, l.Index)
			if !ok {
				directory, ok = cutSuffixFold(name, l.SecondIndex)
			}
			if last = name; in.evadesAs(name, s) || ok && strings.HasSuffix(directory, "/") && in.evadesAs(directory, s) {
				return true
			}
		}
		if stem, ok := cutSuffixFold(name, after); ok {
			if after[0] == '/' {
				stem = name[:len(stem)+1]
			}
			if in.evadesAs(stem, s) {
				return true
			}
		}
	}
	return false
}

// evadesAs reports whether the request escapes a restriction of another path. It does not if
// a route or rule gives access to the path as sent and not to the other: that is deliberate.
func (in *inspection) evadesAs(other string, s *scope) bool {
	if other == in.path {
		return false
	}
	if s.strict {
		return in.evades(other, in.host.find(other), in.active, s)
	}
	if a := in.matched.audience; a != nil && !a.contains(other) {
		// A public /docs/* says nothing about /docs.html, or about an inner route's rewrite.
		if a.Credentials.Required() || a == in.matched && (s.rewritten || !a.isPrefix()) {
			return false
		}
	}
	active := in.active
	for i := range in.rules {
		switch r := &in.rules[i]; {
		case active&r.bit == 0:
		case r.not.hasPath(in.path, nil):
			active &^= r.bit
		case r.policy.Access.setsAudience() && r.all.hasPath(in.path, nil) && !r.all.hasPath(other, nil):
			isFolder := r.all.hasPath(in.join(in.path, "/a"), nil)
			if s.rewritten || r.credentials.Required() || !isFolder || !in.matchesOnlyOther(other) {
				return false
			}
		}
	}
	route := in.host.find(other)
	if !s.rewritten && route.contains(in.path) {
		route = in.matched // which is further inside
	}
	return in.evades(other, route, active, s)
}

// singlesOut reports whether a route or rule matches another path, but not the path as sent.
func (in *inspection) matchesOnlyOther(other string) bool {
	for i := range in.rules {
		if r := &in.rules[i]; in.active&r.bit != 0 && r.all.hasPath(other, nil) && !r.all.hasPath(in.path, nil) {
			return true
		}
	}
	return !in.host.find(other).contains(in.path)
}

// cutFolder returns the part of a path that is inside a folder, however the folder is spelled.
func (b *pathBuffer) cutFolder(path, folder string) (string, bool) {
	rest, ok := strings.CutPrefix(path, folder)
	if !ok || rest != "" && rest[0] != '/' {
		path, _ = b.fold(path, everySyntax)
		folder, _ = b.fold(folder, everySyntax)
		rest, ok = strings.CutPrefix(path, folder)
	}
	return cmp.Or(rest, "/"), ok && (rest == "" || rest[0] == '/')
}

// cutSuffixFold removes a suffix in any case. An empty suffix is never found.
func cutSuffixFold(s, suffix string) (string, bool) {
	n := len(s) - len(suffix)
	if suffix == "" || n < 0 || !strings.EqualFold(s[n:], suffix) {
		return s, false
	}
	return s[:n], true
}
