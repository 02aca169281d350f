package route

// guard_derived.go applies the guard to derived paths, the other paths that a request's content may come
// from: the result of a rewrite, try candidates, index files and precompressed copies. They all follow
// from the configuration, so they are checked before the cache lookup.

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"
)

// accessFindings is a bit set of the results of checking derived paths.
type accessFindings uint8

const (
	unrestricted accessFindings = 0
	// restrictedTryCandidate: only an unlikely try candidate is restricted. With a password on
	// "*.html", /a.css must be served, but never from a.css.html.
	restrictedTryCandidate accessFindings = 1
	// restrictedNotFound: the 404 page of one of the path's directories is restricted.
	restrictedNotFound accessFindings = 2
	// ambiguousPath: the path's route or rules depend on how an origin interprets it.
	ambiguousPath accessFindings = 4
	// restrictedFixedTry: a try entry without {path}, such as /index.html, is restricted.
	restrictedFixedTry accessFindings = 8
	// restrictedRootNotFound: the top 404 page is restricted.
	restrictedRootNotFound accessFindings = 16
	// openedByExtension: only a rule for its file extension has let the request in.
	openedByExtension accessFindings = 32
	restrictedPath    accessFindings = 64
)

const notFoundPage = "/404.html"

// checkDerivedPaths checks the derived paths at the route's origin and at each fallback origin.
func (in *accessCheck) checkDerivedPaths() (*Route, error) {
	found := in.checkOrigin(in.effectiveRoute.Origin)
	for _, origin := range in.effectiveRoute.Fallbacks {
		found |= in.checkOrigin(origin)
	}
	byExtension, lifted := in.checkExtension()
	found |= byExtension
	switch {
	case byExtension == openedByExtension && !in.request.mayOnlyRead():
		return nil, errWriteByExtension
	case found&restrictedPath != 0:
		return nil, ErrAmbiguous
	case found != unrestricted || lifted.Required():
		return in.effectiveRoute.restrictedVariant(found, lifted), nil
	}
	return in.effectiveRoute, nil
}

// restrictedVariants caches the results of restrictedVariant, indexed by accessFindings.
type restrictedVariants [restrictedPath]atomic.Pointer[Route]

// restrictedVariant returns r with the flags that keep origins from restricted files, or Bypass. It has its own cache
// key, because other clients may be allowed to get the restricted file. lifted is a result of checkExtension.
func (r *Route) restrictedVariant(f accessFindings, lifted Credentials) *Route {
	if known := r.restrictedVariants[f].Load(); known != nil && known.LiftedChecks == lifted {
		return known
	}
	out := *r
	out.findings = f
	out.LiftedChecks = lifted
	mark := func(finding accessFindings, keyPart string) bool {
		if f&finding != 0 {
			out.RulesKey += keyPart
		}
		return f&finding != 0
	}
	out.ExactPathOnly = mark(restrictedTryCandidate, "literal")
	out.RootNotFoundPageOnly = mark(restrictedNotFound, "top404")
	out.NoFixedTry = mark(restrictedFixedTry, "nofixed")
	out.NoRootNotFoundPage = mark(restrictedRootNotFound, "no404")
	out.FilesOnly = mark(openedByExtension, "files")
	out.Bypass = out.Bypass || f&ambiguousPath != 0
	if lifted.Required() && !out.FilesOnly {
		out.Credentials = lifted
		out.NoShare = true // other nodes do not get the password, and so would choose FilesOnly
	}
	r.restrictedVariants[f].Store(&out)
	return &out
}

// checkOrigin checks the paths that one origin may serve for the request.
func (in *accessCheck) checkOrigin(origin string) accessFindings {
	if origin == "" {
		return unrestricted
	}
	defer in.release(in.mark())
	s := checkScope{origin: origin, anyMethod: in.effectiveRoute.allowHeader != in.host.rootRoute().allowHeader}
	found := in.checkFiles(in.join(in.path), &s) | in.checkFixedPages(origin)
	w, hostwide := in.effectiveRoute.rewriteAt(origin), in.host.rootRoute().rewriteAt(origin)
	if w == nil && hostwide == nil {
		return found
	}
	// A front controller such as /index.php is often blocked for direct requests.
	s.pathFromRewrite, s.ignoreBlockingRules = true, w != nil && w.hasFixedPath()
	check := func(path string) {
		if in.bypassesViaAlias(path, &s) {
			found = restrictedPath
		} else if path != in.path || s.skipRewritingRoutes {
			found |= in.checkFiles(path, &s)
		}
	}
	served := in.rewrittenPath(cmp.Or(w, &rewriter{}), in.request.Target, in.effectiveRoute.capturePatterns)
	if sent, ok := in.undoHostRewrite(served, origin); ok {
		check(sent[0])
		check(sent[1])
	}
	s.skipRewritingRoutes = true
	s.rewriteCancelsOut = served == in.path
	check(served)
	return found
}

// checkFiles checks the files that the origin may serve for a path.
func (in *accessCheck) checkFiles(path string, s *checkScope) (found accessFindings) {
	l := in.layouts[s.origin]
	if l == nil || l.Index == "" && len(l.Try) == 0 || !in.request.isRead() {
		return unrestricted
	}
	for _, entry := range l.tryList() {
		before, after, derived := strings.Cut(entry, PathPlaceholder)
		sibling := after != "" && after[0] != '/'
		if !derived || sibling && path == "/" { // "/.html" is not a real page
			continue
		}
		if !in.bypassesForFile(in.join(before, TryStem(path, after), after), l, s) {
			continue
		}
		guess := before != "" || after != "" && hasExtension(path) || sibling && strings.HasSuffix(path, "/")
		if !guess || !slices.Contains(l.Try, PathPlaceholder) {
			return restrictedPath
		}
		found = restrictedTryCandidate
	}
	if l.SecondIndex != "" && strings.HasSuffix(path, "/") && in.bypassesForFile(in.join(path, l.SecondIndex), l, s) {
		found = restrictedTryCandidate
	}
	return found | in.checkNotFoundPages(path, l.NotFoundDepth, s)
}

// checkNotFoundPages checks the 404 pages in the first depth directories of a path. Unlike in
// bypassesViaAlias, access to the requested path never implies access to these pages.
func (in *accessCheck) checkNotFoundPages(path string, depth int, s *checkScope) accessFindings {
	defer in.release(in.mark())
	for i := 1; i < len(path) && depth > 0; i++ {
		if path[i] != '/' {
			continue
		}
		depth--
		page := in.join(path[:i], notFoundPage)
		if in.bypassesRestriction(page, in.host.find(page), in.activeRuleMask, s) {
			return restrictedNotFound
		}
	}
	return unrestricted
}

// bypassesForFile reports whether the request bypasses a restriction on any path under which the origin
// serves file.
func (in *accessCheck) bypassesForFile(file string, l *Layout, s *checkScope) bool {
	if strings.HasSuffix(file, "/") {
		file = in.join(file, l.Index)
	}
	if in.bypassesViaIndexOrTry(file, l, s) {
		return true
	}
	return slices.ContainsFunc(l.Compressed, func(suffix string) bool {
		plain, ok := cutSuffixFold(file, suffix)
		return ok && in.bypassesViaIndexOrTry(plain, l, s)
	})
}

// bypassesViaIndexOrTry maps file back to the request paths that reach it through the index or a try
// entry, and checks each of them.
func (in *accessCheck) bypassesViaIndexOrTry(file string, l *Layout, s *checkScope) bool {
	defer in.release(in.mark())
	last := ""
	for _, entry := range l.namingList() {
		before, after, derived := strings.Cut(entry, PathPlaceholder)
		if !derived {
			continue
		}
		name, ok := in.cutFolder(file, before)
		if !ok {
			continue
		}
		if name != last {
			directory, ok := cutSuffixFold(name, l.Index)
			if !ok {
				directory, ok = cutSuffixFold(name, l.SecondIndex)
			}
			last = name
			isIndex := ok && strings.HasSuffix(directory, "/")
			if in.bypassesViaOriginPath(name, s) || (isIndex && in.bypassesViaOriginPath(directory, s)) {
				return true
			}
		}
		if stem, ok := cutSuffixFold(name, after); ok {
			if after[0] == '/' {
				stem = name[:len(stem)+1]
			}
			if in.bypassesViaOriginPath(stem, s) {
				return true
			}
		}
	}
	return false
}

// bypassesViaOriginPath checks a path that leads to a file. If that path is the origin's, it also checks the paths
// that the host's own rewrite maps to it: a try entry can lead into the host's folder from outside.
func (in *accessCheck) bypassesViaOriginPath(path string, s *checkScope) bool {
	if in.bypassesViaAlias(path, s) {
		return true
	}
	if !s.skipRewritingRoutes {
		return false
	}
	sent, ok := in.undoHostRewrite(path, s.origin)
	allRoutes := *s
	allRoutes.skipRewritingRoutes = false
	allRoutes.rewriteCancelsOut = in.effectiveRoute.rewriteAt(s.origin).samePrefixes(in.host.rootRoute().rewriteAt(s.origin))
	return ok && (in.bypassesViaAlias(sent[0], &allRoutes) || in.bypassesViaAlias(sent[1], &allRoutes))
}

// undoHostRewrite returns the two paths that the host's prefixes map to a path of the origin: without strip_prefix,
// and with it. Patterns name those paths, because clients send them.
func (in *accessCheck) undoHostRewrite(path, origin string) (sent [2]string, ok bool) {
	w := in.host.rootRoute().rewriteAt(origin)
	if w == nil || w.to != nil {
		return sent, false
	}
	rest, ok := in.cutFolder(path, w.addPrefix)
	return [2]string{rest, in.join(w.stripPrefix, rest)}, ok
}

// bypassesViaAlias reports whether the request bypasses a restriction on another path to the same
// content. If a route or rule grants access to the requested path but not to other, the difference is
// deliberate and is not an evasion.
func (in *accessCheck) bypassesViaAlias(other string, s *checkScope) bool {
	if other == in.path || (s.fixedPage && !in.singlesOut(other)) {
		return false
	}
	if s.anyRequest {
		return true
	}
	if s.ignoreExceptions {
		return in.bypassesRestriction(other, in.host.find(other), in.activeRuleMask, s)
	}
	if a := in.matchedRoute.entry.accessEntry; a != nil && !a.contains(other) {
		// A public /docs/* does not open /docs.html, or the target of an inner route's rewrite.
		if in.host.route(a).Credentials.Required() || a == in.matchedRoute.entry && (s.pathFromRewrite || !a.isPrefix()) {
			return false
		}
	}
	active := in.activeRuleMask
	for i := range in.rules {
		switch r := &in.rules[i]; {
		case active&r.maskBit == 0:
		case s.fixedPage && r.required.separates(other, in.path): // its not.path is about other paths than this one
		case r.excluded.hasPath(in.path, nil):
			active &^= r.maskBit
		case r.policy.Access.definesAllowedClients() && r.required.separates(in.path, other):
			isFolder := r.required.hasPath(in.join(in.path, "/a"), nil)
			isFolder = isFolder || (s.fixedPage && !r.required.namesExactly(in.path))
			if s.pathFromRewrite || r.credentials.Required() || !isFolder {
				return false
			}
			if !s.fixedPage && !in.matchesOnlyAlias(other) { // a fixed page gets here only if it is singled out
				return false
			}
		}
	}
	route := in.host.find(other)
	rewritten := s.pathFromRewrite && !s.rewriteCancelsOut
	if s.fixedPage && s.skipRewritingRoutes {
		rewritten = in.matchedRoute.rewriteAt(s.origin).changesEveryPath()
	}
	if !rewritten && route.entry.contains(in.path) {
		route = in.matchedRoute // at least as specific
	}
	return in.bypassesRestriction(other, route, active, s)
}

// matchesOnlyAlias reports whether a route or rule matches other but not the requested path.
func (in *accessCheck) matchesOnlyAlias(other string) bool {
	for i := range in.rules {
		if r := &in.rules[i]; in.activeRuleMask&r.maskBit != 0 && r.required.separates(other, in.path) {
			return true
		}
	}
	return !in.host.list.find(other).contains(in.path)
}

// cutFolder returns the part of a path that is inside a folder, however the folder is spelled.
func (b *pathBuffer) cutFolder(path, folder string) (string, bool) {
	rest, ok := strings.CutPrefix(path, folder)
	if !ok || rest != "" && rest[0] != '/' {
		path, _ = b.fold(path, allPathSyntaxes)
		folder, _ = b.fold(folder, allPathSyntaxes)
		rest, ok = strings.CutPrefix(path, folder)
	}
	return cmp.Or(rest, "/"), ok && (rest == "" || rest[0] == '/')
}

// cutSuffixFold is a case-insensitive strings.CutSuffix. An empty suffix never matches.
func cutSuffixFold(s, suffix string) (string, bool) {
	n := len(s) - len(suffix)
	if suffix == "" || n < 0 || !strings.EqualFold(s[n:], suffix) {
		return s, false
	}
	return s[:n], true
}
