package route

// values.go has the placeholders {query.NAME}, {cookie.NAME} and, in URLs, {country}. A visitor chooses their
// values, so they can only be data: the value of a parameter, or text in a header.

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
)

const (
	queryPrefix  = "query."
	cookiePrefix = "cookie."
)

// urlHeaders have a path or a host as their value.
var urlHeaders = []string{"location", "refresh", "x-forwarded-host", "x-original-url", "x-rewrite-url"}

// isNamedValue reports whether a placeholder is {query.NAME} or {cookie.NAME}.
func isNamedValue(placeholder string) bool {
	if name, ok := strings.CutPrefix(placeholder, cookiePrefix); ok {
		return isToken(name) && !strings.Contains(name, "*")
	}
	name, ok := strings.CutPrefix(placeholder, queryPrefix)
	return ok && isToken(strings.NewReplacer("[", "_", "]", "_").Replace(name)) && !strings.ContainsAny(name, "*&#%+")
}

// Cookies yields the names and values of the cookies of a request.
func Cookies(fields []struct{ Name, Value string }) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for i := range fields {
			if fields[i].Name != "cookie" {
				continue
			}
			for rest := fields[i].Value; rest != ""; {
				var pair string
				pair, rest, _ = strings.Cut(rest, ";")
				name, value, ok := strings.Cut(strings.Trim(pair, " \t"), "=")
				if ok && !yield(strings.TrimRight(name, " \t"), value) {
					return
				}
			}
		}
	}
}

// NamedValue returns the first value for {query.NAME} or {cookie.NAME}, as it was sent, or "".
func NamedValue(placeholder, query string, fields []struct{ Name, Value string }) string {
	if wanted, ok := strings.CutPrefix(placeholder, cookiePrefix); ok {
		for name, value := range Cookies(fields) {
			if name == wanted {
				return strings.TrimLeft(value, " \t")
			}
		}
	} else if text, ok := strings.CutPrefix(placeholder, queryPrefix); ok {
		wanted := paramName{text: text}
		for query != "" {
			var pair string
			pair, query = cutByte(query, '&')
			if name, value := cutByte(pair, '='); wanted.matches(name) {
				return value
			}
		}
	}
	return ""
}

// IsParameter reports whether a placeholder is {query.NAME}.
func IsParameter(placeholder string) bool { return strings.HasPrefix(placeholder, queryPrefix) }

// AppendParameter appends the value of a query parameter. It escapes ";", which would end the value in a cookie, and
// for some origins in a query.
func AppendParameter(dst []byte, value string) []byte {
	for {
		before, after, found := strings.Cut(value, ";")
		dst = appendEscapingUnsafe(dst, before)
		if !found {
			return dst
		}
		dst = append(dst, "%3B"...)
		value = after
	}
}

// cutValuePart returns the part for a visitor's value at the start of rest, and what follows it. before is the
// preceding text of the template. The part's placeholder is 0 if rest begins with something else.
func cutValuePart(before, rest string) (part templatePart, after string, err error) {
	name, after, closed := strings.Cut(rest[1:], "}")
	if !closed || (name != "country" && !isNamedValue(name)) {
		return templatePart{}, rest, nil
	}
	_, query, _ := strings.Cut(before, "?")
	pair := query[strings.LastIndexByte(query, '&')+1:]
	equals := strings.IndexByte(pair, '=')
	if equals < 0 {
		return part, "", fmt.Errorf(`{%s} can only be a parameter's value, as in "/page?name={%[1]s}"`, name)
	}
	part = templatePart{placeholder: 'v', value: name}
	endsPair := after == "" || after[0] == '&' || after[0] == '#'
	if endsPair && equals == len(pair)-1 && !strings.Contains(pair, "{") {
		part.pairBytes = len(pair)
	}
	return part, after, nil
}

// appendValue appends a visitor's value to a URL that ends within its query.
func (p *templatePart) appendValue(dst []byte, query string, visitor *Request) []byte {
	switch {
	case IsParameter(p.value):
		return AppendParameter(dst, NamedValue(p.value, query, nil))
	case visitor == nil:
		return dst
	case p.value == "country":
		return appendURLPart(dst, visitor.Country)
	}
	return appendURLPart(dst, NamedValue(p.value, "", visitor.Fields))
}

// valuesIn returns the names of the placeholders for a visitor's values in a URL.
func valuesIn(to string) (names []string) {
	parts, _ := parseLocationTemplate(to)
	for _, part := range parts {
		if part.value != "" {
			names = append(names, part.value)
		}
	}
	return names
}

// dependsOnVisitor reports whether visitors of one URL may get different answers from r.
func (r *Redirect) dependsOnVisitor() bool {
	return r.When.dependsOnVisitor() || r.When.Not.dependsOnVisitor() ||
		slices.ContainsFunc(valuesIn(r.To), func(name string) bool { return !IsParameter(name) })
}

// sentPlaceholders returns the names of the placeholders whose values reach an origin.
func (p *Policy) sentPlaceholders() (names []string) {
	for _, e := range compileEdits(&p.Request, false) {
		for _, part := range e.Value[:len(e.Value)-1] {
			names = append(names, part.Placeholder)
		}
	}
	for _, w := range []*Rewrite{p.Rewrite, p.Fallback.Rewrite} {
		if w != nil {
			names = append(names, valuesIn(w.To)...)
		}
	}
	return names
}

// validateURLHeaders refuses a visitor's value where it would choose a path or a host.
func (f *Fields) validateURLHeaders(at string, r reporter) {
	for i, values := range []map[string]string{f.Set, f.Add, f.Default} {
		for _, header := range slices.Sorted(maps.Keys(values)) {
			if !slices.Contains(urlHeaders, strings.ToLower(header)) {
				continue
			}
			path, _, _ := strings.Cut(values[header], "?")
			for _, part := range compileTemplate(path, false) {
				if isNamedValue(part.Placeholder) {
					key := at + []string{".set.", ".add.", ".default."}[i] + header
					r.add(key, `{%s} would let a visitor choose the path or host: use it only after "?"`, part.Placeholder)
				}
			}
		}
	}
}

// validateSentParameters refuses a {query.NAME} that would always be empty, because a fetch for the cache has only
// the parameters of the key.
func (h *Host) validateSentParameters(at string, r reporter) {
	uses := false
	for p := range h.Policies {
		uses = uses || slices.ContainsFunc(p.sentPlaceholders(), IsParameter)
	}
	if !uses {
		return
	}
	h.Policy.checkSentParameters(at, r)
	for i := range h.Routes {
		merged := merge(&h.Policy, &h.Routes[i].Policy)
		merged.checkSentParameters(fmt.Sprintf("%s.routes[%d]", at, i), r)
	}
	nested := newRouteIndex(h.Routes)
	for i := range h.Rules {
		rule, base := &h.Rules[i], h.Policy
		if len(rule.When.Path) > 0 {
			if chain := nested.enclosingChain(samplePathReplacer.Replace(rule.When.Path[0])); chain != nil {
				base = merge(&h.Policy, &h.Routes[chain[len(chain)-1]].Policy)
			}
		}
		own := rule.Policy
		own.Cache = mergeCache(&base.Cache, &rule.Cache)
		own.checkSentParameters(fmt.Sprintf("%s.rules[%d]", at, i), r)
	}
}

func (p *Policy) checkSentParameters(at string, r reporter) {
	settings := p.Cache.Key.Query
	settings.Sort = new(false)
	key := compileQuery(&settings)
	for _, placeholder := range slices.Compact(slices.Sorted(slices.Values(p.sentPlaceholders()))) {
		name, isParameter := strings.CutPrefix(placeholder, queryPrefix)
		switch {
		case !isParameter || isTrue(p.Cache.Bypass):
		case !key.inKey(name):
			r.add(at, "sends {%s} to the origin, but cache.key.query drops %q: keep it in the key", placeholder, name)
		case slices.Contains(p.Cache.Images.boundParameters(), name):
			r.add(at, "sends {%s} to the origin, but cache.images.widths drops it from the URLs of images: "+
				"use a route without widths", placeholder)
		}
	}
}
