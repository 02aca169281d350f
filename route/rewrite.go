package route

// rewrite.go makes the target that an origin is asked for.

import (
	"strings"

	"edgecdn/internal/target"
)

// rewriter is a compiled Rewrite; nil changes nothing.
type rewriter struct {
	strip, add string
	to         []piece
	keepsQuery bool // to says nothing about the query
}

func compileRewrite(w *Rewrite) *rewriter {
	if w == nil || *w == (Rewrite{}) {
		return nil
	}
	to, _ := parseTo(w.To)
	return &rewriter{
		strip: target.Canonical(strings.TrimSuffix(w.StripPrefix, "/")), add: strings.TrimSuffix(w.AddPrefix, "/"),
		to: to, keepsQuery: !strings.Contains(w.To, "?") && !strings.Contains(w.To, "{target}"),
	}
}

// Target returns the request target that the route's origin sees: raw, with its path
// rewritten if the route says so. All bytes that no prefix covers are kept.
func (r *Route) Target(raw string) string { return r.rewrite.apply(raw, r.captures) }

// TargetAt is Target for the route's origin or one of its fallbacks.
func (r *Route) TargetAt(origin, raw string) string {
	if origin == r.Origin {
		return r.Target(raw)
	}
	return r.fallbackRewrite.apply(raw, r.captures)
}

func (w *rewriter) apply(raw string, patterns *conditions) string {
	if w == nil || !strings.HasPrefix(raw, "/") {
		return raw
	}
	if w.to != nil {
		return w.fill(raw, patterns)
	}
	rest, ok := strings.CutPrefix(raw, w.strip)
	if !ok { // another spelling of the same, perhaps
		rest, ok = strings.CutPrefix(target.Canonical(raw), w.strip)
	}
	if ok && w.strip != "" {
		switch {
		case rest == "" || rest[0] == '?':
			raw = "/" + rest
		case rest[0] == '/':
			raw = rest
		}
	}
	return w.add + raw
}

// fill fills in Rewrite.To.
func (w *rewriter) fill(raw string, patterns *conditions) string {
	path, query, _ := strings.Cut(raw, "?")
	var found captures
	if !patterns.hasPath(path, &found) {
		path = string(appendNormal(nil, path)) // by which the rule was found
		patterns.hasPath(path, &found)
	}
	to, _ := appendTo(make([]byte, 0, 2*len(raw)), w.to, "", raw, path, query, &found)
	if query != "" && w.keepsQuery {
		to = append(append(to, '?'), query...)
	}
	return strings.TrimSuffix(string(to), "?")
}

// traverses reports whether a wildcard puts ".." into the rewritten path: with
// "/img/*.jpg" to "/public/{1}/full", /img/...jpg would leave /public.
func (w *rewriter) traverses(raw string, patterns *conditions) bool {
	return w != nil && w.to != nil &&
		(strings.Contains(raw, "..") || strings.Contains(raw, "%2e") || strings.Contains(raw, "%2E")) &&
		target.HasDotSegment(w.fill(raw, patterns))
}

func (w *Rewrite) validate(at string, r reporter) {
	if w != nil {
		validateRewrite(at+".strip_prefix", w.StripPrefix, r)
		validateRewrite(at+".add_prefix", w.AddPrefix, r)
		validateRewriteTo(at+".to", w, r)
	}
}
