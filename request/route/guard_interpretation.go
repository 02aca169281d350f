package route

import (
	"edgecdn/internal/buffers"
	"edgecdn/request/pattern"
)

// guard_interpretation.go chooses the route and rules for a path that is not normalised. If the raw and the
// normalised path match different routes or rules, the request is refused, unless "%2F" is the only
// cause: npm and GitLab use it in names. Such a request is served under an interpretation that the
// guard accepts, which must have the restrictions of both. It bypasses the cache, because the origin
// may use the other interpretation, whose responses may need a different key or be uncacheable.

// interpretation holds the route and the rules that one form of a path matches.
type interpretation struct {
	route    *Route
	ruleMask uint64
}

// effectiveRoute returns the route with the rules merged into it.
func (g interpretation) effectiveRoute() *Route {
	if g.ruleMask == 0 {
		return g.route
	}
	if known := g.route.ruleState.combinedRoutes.Load(); known != nil {
		if route := (*known)[g.ruleMask]; route != nil {
			return route
		}
	}
	return g.route.combine(g.ruleMask)
}

// applyNonNormal implements Apply for a path that is not normalised. On entry, sent.route is the result
// of Match, which is the route of the normalised path.
func (r *Route) applyNonNormal(sent interpretation, path string, req *Request) (*Route, error) {
	if h := r.ownerHost; h != nil && h.list.find(path) != r.entry {
		sent.route = h.find(path)
	}
	var buffer [1024]byte
	decoded := interpretation{r, r.matchingRules(buffers.UnsafeString(pattern.AppendNormal(buffer[:0], path)), req)}
	if decoded == sent {
		return r.checkAccessGuard(sent.effectiveRoute(), req)
	}
	if r.matchingRules(buffers.UnsafeString(appendDecodingSlashes(buffer[:0], path)), req) != decoded.ruleMask {
		return nil, ErrAmbiguous
	}
	// Try the more specific interpretation first. Decoding can only lead to an inner route.
	var candidates [2]*Route
	switch {
	case sent.ruleMask&^decoded.ruleMask == 0:
		candidates = [2]*Route{decoded.effectiveRoute(), sent.effectiveRoute()}
	case decoded.ruleMask&^sent.ruleMask == 0 && sent.route == r:
		candidates = [2]*Route{sent.effectiveRoute(), decoded.effectiveRoute()}
	default:
		return nil, ErrAmbiguous
	}
	if a, b := candidates[0], candidates[1]; !a.rewrite.samePrefixes(b.rewrite) || !a.fallbackRewrite.samePrefixes(b.fallbackRewrite) {
		return nil, ErrAmbiguous
	}
	for _, candidate := range candidates {
		if admitted, err := sent.route.checkAccessGuard(candidate, req); err == nil {
			return candidate.restrictedVariant(admitted.findings|ambiguousPath, admitted.LiftedChecks), nil
		}
	}
	return nil, ErrAmbiguous
}

// samePrefixes reports whether w and other do nothing but strip and add the same prefixes.
func (w *rewriter) samePrefixes(other *rewriter) bool {
	if w == nil || other == nil {
		return w == other
	}
	return w.to == nil && other.to == nil && w.stripPrefix == other.stripPrefix && w.addPrefix == other.addPrefix
}

// appendDecodingSlashes appends path with each "%2F" decoded.
func appendDecodingSlashes(dst []byte, path string) []byte {
	for i := 0; i < len(path); i++ {
		c := path[i]
		if pattern.UnescapeAt(path, i) == '/' {
			c, i = '/', i+2
		}
		dst = append(dst, c)
	}
	return dst
}
