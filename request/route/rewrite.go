package route

// rewrite.go builds the request target that is sent to an origin.

import (
	"cmp"
	"strings"

	"edgecdn/internal/target"
	"edgecdn/request/pattern"
)

// rewriter is a compiled Rewrite; nil changes nothing.
type rewriter struct {
	stripPrefix, addPrefix string
	to                     []templatePart
	toPath                 []templatePart // to without its query
	keepsQuery             bool           // to has no query, so the client's is kept
}

func compileRewrite(w *Rewrite) *rewriter {
	if w == nil || *w == (Rewrite{}) {
		return nil
	}
	to, _ := parseLocationTemplate(w.To)
	path, _, _ := strings.Cut(w.To, "?")
	if target.HasDotSegment(path) { // allowed in the configured path itself
		path = string(pattern.AppendNormal(nil, path))
	}
	toPath, _ := parseLocationTemplate(path)
	return &rewriter{
		stripPrefix: target.Canonical(strings.TrimSuffix(w.StripPrefix, "/")), addPrefix: strings.TrimSuffix(w.AddPrefix, "/"),
		to: to, toPath: toPath, keepsQuery: !strings.Contains(w.To, "?") && !strings.Contains(w.To, "{target}"),
	}
}

// Target returns raw with the route's rewrite applied, for the route's origin. A prefix rewrite leaves
// the rest of the target as sent, unless the prefix matches only in canonical form. It leaves out cookies
// and the country, which only the query can have.
func (r *Route) Target(raw string) string { return r.rewrite.apply(raw, r.capturePatterns, nil) }

// TargetAt is like Target, but for the given origin, which may be a fallback.
func (r *Route) TargetAt(origin, raw string) string { return r.TargetFor(origin, raw, nil) }

// TargetFor is like TargetAt, with the visitor's cookies and country.
func (r *Route) TargetFor(origin, raw string, visitor *Request) string {
	return r.rewriteAt(origin).apply(raw, r.capturePatterns, visitor)
}

// WithSlash adds a trailing slash to the path of a client's target. It reports false if there
// is one already, or if the result would not lead to the given directory of the origin.
func (r *Route) WithSlash(origin, raw, directory string) (location string, ok bool) {
	path, _, _ := strings.Cut(raw, "?")
	if w := r.rewriteAt(origin); strings.HasSuffix(path, "/") || w != nil && (w.hasFixedPath() || !r.capturePatterns.hasPath(path+"/", nil)) {
		return "", false
	}
	location = path + "/" + raw[len(path):]
	reached, _, _ := strings.Cut(r.TargetAt(origin, location), "?")
	return string(collapseLeadingSlashes(appendEscapingUnsafe(nil, location))), reached == strings.TrimSuffix(directory, "/")+"/"
}

func (r *Route) rewriteAt(origin string) *rewriter {
	if origin == r.Origin {
		return r.rewrite
	}
	return r.fallbackRewrite
}

// changesEveryPath reports whether w changes every path, not only those with a given prefix.
func (w *rewriter) changesEveryPath() bool { return w != nil && (w.addPrefix != "" || w.to != nil) }

func (w *rewriter) apply(raw string, patterns *conditions, visitor *Request) string {
	if w == nil || !strings.HasPrefix(raw, "/") {
		return raw
	}
	if w.to != nil {
		return w.expand(raw, patterns, visitor)
	}
	rest, ok := strings.CutPrefix(raw, w.stripPrefix)
	if !ok { // the prefix may be escaped differently
		rest, ok = strings.CutPrefix(target.Canonical(raw), w.stripPrefix)
	}
	if ok && w.stripPrefix != "" {
		switch {
		case rest == "" || rest[0] == '?':
			raw = "/" + rest
		case rest[0] == '/':
			raw = rest
		}
	}
	return w.addPrefix + raw
}

// expand returns Rewrite.To with its placeholders expanded for the target raw.
func (w *rewriter) expand(raw string, patterns *conditions, visitor *Request) string {
	path, query, _ := strings.Cut(raw, "?")
	var found pattern.Captures
	if !patterns.hasPath(path, &found) {
		path = string(pattern.AppendNormal(nil, path)) // only the normalised path matched
		patterns.hasPath(path, &found)
	}
	to, _ := appendExpanded(make([]byte, 0, 2*len(raw)), w.to, visitor, raw, path, query, &found)
	if query != "" && w.keepsQuery {
		to = append(append(to, '?'), query...)
	}
	return strings.TrimSuffix(string(to), "?")
}

// rewrittenPath returns the path of the target raw after applying w, in canonical form.
func (b *pathBuffer) rewrittenPath(w *rewriter, raw string, patterns *conditions) string {
	path, query, _ := strings.Cut(raw, "?")
	if w.to == nil {
		path = b.join(path)
		if rest, ok := strings.CutPrefix(path, w.stripPrefix); ok && (rest == "" || rest[0] == '/') {
			path = cmp.Or(rest, "/")
		}
		return b.join(w.addPrefix, path)
	}
	var found pattern.Captures
	if start := b.mark(); !patterns.hasPath(path, &found) {
		b.bytes = pattern.AppendNormal(b.bytes, path)
		path = b.stringSince(start)
		patterns.hasPath(path, &found)
	}
	start := b.mark()
	to, _ := appendExpanded(b.bytes[start:], w.toPath, nil, raw, path, query, &found)
	b.bytes = target.Rewrite(append(b.bytes, to...), start)
	path, _, _ = strings.Cut(b.stringSince(start), "?")
	return path
}

// addsDotSegment reports whether a wildcard puts a dot segment into a rewritten path. If "/img/*.jpg"
// is rewritten to "/public/{1}/full", /img/...jpg would escape /public.
func (r *Route) addsDotSegment(raw string, b *pathBuffer) bool {
	check := func(w *rewriter) bool {
		return w != nil && w.to != nil && !w.hasFixedPath() && target.HasDotSegment(b.rewrittenPath(w, raw, r.capturePatterns))
	}
	return strings.HasPrefix(raw, "/") && (check(r.rewrite) || len(r.Fallbacks) > 0 && check(r.fallbackRewrite))
}

// hasFixedPath reports whether w gives every request the same path.
func (w *rewriter) hasFixedPath() bool { return len(w.toPath) == 1 && w.toPath[0].placeholder == 0 }

func (w *Rewrite) validate(at string, r reporter) {
	if w != nil {
		validateRewrite(at+".strip_prefix", w.StripPrefix, r)
		validateRewrite(at+".add_prefix", w.AddPrefix, r)
		validateRewriteTo(at+".to", w, r)
	}
}
