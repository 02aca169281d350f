package route

// readings.go chooses the route and rules of a path that is not in normal form. If the path as
// sent has others than its normal form, it is refused, unless only "%2F" makes the difference:
// npm and GitLab put that in names. Such a request is served under a reading that the guard
// accepts, which is one with the restrictions of both. It bypasses the cache, because the origin
// may take the other reading, whose responses need another key or must not be stored.

// reading is the route and the rules that one form of a path has.
type interpretation struct {
	route *Route
	rules uint64
}

// applied returns the route with the rules merged into it.
func (g interpretation) applied() *Route {
	if g.rules == 0 {
		return g.route
	}
	if known := g.route.base.combined.Load(); known != nil {
		if route := (*known)[g.rules]; route != nil {
			return route
		}
	}
	return g.route.combine(g.rules)
}

// applyReadings is Apply for a path that is not in normal form. sent has the route of Match, which
// is that of the normal form.
func (r *Route) applyNonNormal(sent interpretation, path string, req *Request) (*Route, error) {
	if r.owner != nil {
		sent.route = r.owner.find(path)
	}
	var buffer [1024]byte
	decoded := interpretation{r, r.matchingRules(asString(appendNormal(buffer[:0], path)), req)}
	if decoded == sent {
		return r.admit(sent.applied(), req)
	}
	if r.matchingRules(asString(appendSlashes(buffer[:0], path)), req) != decoded.rules {
		return nil, ErrAmbiguous
	}
	// The more specific reading comes first. Decoding can only lead to an inner route.
	var candidates [2]*Route
	switch {
	case sent.rules&^decoded.rules == 0:
		candidates = [2]*Route{decoded.applied(), sent.applied()}
	case decoded.rules&^sent.rules == 0 && sent.route == r:
		candidates = [2]*Route{sent.applied(), decoded.applied()}
	default:
		return nil, ErrAmbiguous
	}
	if a, b := candidates[0], candidates[1]; !a.rewrite.samePrefixes(b.rewrite) || !a.fallbackRewrite.samePrefixes(b.fallbackRewrite) {
		return nil, ErrAmbiguous
	}
	for _, candidate := range candidates {
		if admitted, err := sent.route.admit(candidate, req); err == nil {
			return candidate.limitedBy(admitted.findings() | ambiguousPath), nil
		}
	}
	return nil, ErrAmbiguous
}

// samePrefixes reports whether w and other do nothing but strip and add the same prefixes.
func (w *rewriter) samePrefixes(other *rewriter) bool {
	if w == nil || other == nil {
		return w == other
	}
	return w.to == nil && other.to == nil && w.strip == other.strip && w.add == other.add
}

// appendSlashes appends path with each "%2F" decoded.
func appendSlashes(dst []byte, path string) []byte {
	for i := 0; i < len(path); i++ {
		c := path[i]
		if unescapeAt(path, i) == '/' {
			c, i = '/', i+2
		}
		dst = append(dst, c)
	}
	return dst
}
