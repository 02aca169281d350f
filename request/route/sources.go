package route

// sources.go finds the paths under which clients can request an origin's file, so that a purge of such a path can
// reach the file's copies under other paths.

import (
	"slices"
	"strings"

	"edgecdn/internal/target"
)

// SourcePaths returns the host's other paths for the file that has answered a request for path. file is the path
// at the origin. The paths are canonical.
func (r *Route) SourcePaths(path, file string) (paths []string) {
	h := r.ownerHost
	if h == nil {
		return nil
	}
	if l := h.layouts[r.Origin]; l != nil && strings.HasSuffix(file, "/") {
		file += l.Index
	}
	file = target.Canonical(file)
	if file == path && r.rewrite == nil {
		return nil
	}
	for _, w := range [...]*rewriter{nil, r.rewrite, r.fallbackRewrite, compileRewrite(h.config.Rewrite)} {
		candidate := w.undoPrefixes(file)
		if candidate != path && !slices.Contains(paths, candidate) && r.sharesFileWith(candidate, file) {
			paths = append(paths, candidate)
		}
	}
	return paths
}

// undoPrefixes returns the path that the prefixes of w, which may be nil, would turn into file.
func (w *rewriter) undoPrefixes(file string) string {
	if w == nil {
		return file
	}
	return w.stripPrefix + strings.TrimPrefix(file, target.Canonical(w.addPrefix))
}

// sharesFileWith reports whether a request for path leads to file in the content that r serves. Rules may give the
// paths of one route different origins, so those paths count as the same content.
func (r *Route) sharesFileWith(path, file string) bool {
	h := r.ownerHost
	other, err := h.match(path)
	if err != nil {
		return false
	}
	for _, origin := range slices.Concat([]string{other.Origin}, other.Fallbacks) {
		isSame := func(own string) bool { return sameContent(h.layouts, own, origin) }
		reached, _, _ := strings.Cut(other.TargetAt(origin, path), "?")
		shared := other.entry == r.entry || isSame(r.Origin) || slices.ContainsFunc(r.Fallbacks, isSame)
		if shared && target.Canonical(reached) == file {
			return true
		}
	}
	return false
}
