package cache

// key.go makes the text of cache keys: the primary key names the target, the
// secondary key adds the values that Vary selects by (RFC 9111 2, 4.1).

import (
	"iter"
	"slices"
	"strings"
	"unsafe"

	"edgecdn/internal/target"
	"edgecdn/route"
)

// keyMax bounds the text of a key; requests over it are not cached.
const keyMax = 16 << 10

// appendKey appends the primary key of r: scheme, host and target as the route's
// rules see them, then the configured fields and cookies, each on a line of its
// own. Targets have no line breaks, so lines cannot be forged.
func appendKey(b []byte, r *Request) []byte {
	b = appendURL(b, r)
	if r.Route.RulesKey != "" {
		b = append(append(appendLine(b, "@rules"), '='), r.Route.RulesKey...)
	}
	if r.Route.KeyCountry {
		b = append(append(appendLine(b, "@country"), '='), r.Country...)
	}
	if r.graphQL != nil {
		b = append(append(appendLine(b, "@graphql"), '='), r.graphQL.key...)
	}
	if version := r.Route.Version(); version != "" {
		b = append(append(appendLine(b, "@version"), '='), version...)
	}
	key := &r.Route.Key
	if r.Route.GraphQL && !slices.Contains(key.Headers, "origin") {
		// GraphQL servers send CORS headers, and Vary, only to requests with an Origin.
		if _, ok := r.Field("origin"); ok {
			b = appendSelecting(appendLine(b, "origin"), r, "origin")
		}
	}
	for _, name := range key.Headers {
		b = appendLine(b, name)
		b = appendSelecting(b, r, name)
	}
	if len(key.Cookies) > 0 || r.Route.Cookies.Any() {
		var some [32]pair // further ones go to the heap
		for _, c := range keyedCookies(some[:0], r) {
			b = append(appendLine(b, "cookie"), c.name...)
			b = append(append(b, '='), c.value...)
		}
	}
	return b
}

// pair is a cookie.
type pair struct{ name, value string }

// keyedCookies appends the cookies that are in the key: the named ones, then those that match a
// pattern, each sorted by name. All values of a repeated cookie count, in order, because an
// origin may read any of them. A named cookie that is missing counts as empty.
func keyedCookies(found []pair, r *Request) []pair {
	for _, wanted := range r.Route.Key.Cookies {
		before := len(found)
		for name, value := range cookies(r.Fields) {
			if name == wanted {
				found = append(found, pair{name, value})
			}
		}
		if len(found) == before {
			found = append(found, pair{wanted, ""})
		}
	}
	named := len(found)
	for name, value := range cookies(r.Fields) {
		if r.Route.Cookies.Match(name) {
			found = append(found, pair{name, value})
		}
	}
	slices.SortStableFunc(found[named:], func(a, b pair) int { return strings.Compare(a.name, b.name) })
	return found
}

// appendURL appends the part of the key that a purge by URL names.
func appendURL(b []byte, r *Request) []byte {
	b = append(append(b, r.Scheme...), "://"...)
	if hosted := r.Route.Key.Host; hosted == nil || *hosted {
		b = append(b, r.Host...)
	} else {
		// No host of a request begins so: what one host has had for itself is not what
		// all share when the rule changes.
		b = append(append(b, '*'), r.Route.Host...)
	}
	return appendTarget(b, r)
}

// appendTarget appends the target as the key has it, which is what the origin is asked
// for on behalf of all with the same key: in canonical form, with the parameters that
// count.
func appendTarget(b []byte, r *Request) []byte {
	path, query := splitTarget(r.Target)
	at := len(b)
	b = append(b, path...)
	if len(path) < len(r.Target) {
		mark := len(b)
		b = append(b, '?')
		b = r.Route.AppendQuery(b, query)
		if len(b) == mark+1 && query != "" { // all parameters were dropped
			b = b[:mark]
		}
	}
	return target.Rewrite(b, at)
}

func appendLine(b []byte, name string) []byte { return append(append(append(b, '\n'), name...), ':') }

// appendValues appends all values of a field, white space trimmed, joined as a
// list (RFC 9110 5.3): several lines and one with all of it are the same. Absent
// and empty differ (RFC 9111 4.1).
func appendValues(b []byte, fields []Field, name string) []byte {
	before := "="
	for i := range fields {
		if fields[i].Name == name {
			b = append(append(b, before...), strings.Trim(fields[i].Value, " \t")...)
			before = ", "
		} else if sameName(fields[i].Name, name) { // some origins read it as this header, others do not
			b = append(append(appendLine(b, fields[i].Name), fields[i].Value...), '\n')
		}
	}
	return b
}

// cookies yields the names and values of the cookies of a request.
func cookies(fields []Field) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for i := range fields {
			if fields[i].Name != "cookie" {
				continue
			}
			for rest := fields[i].Value; rest != ""; {
				var pair string
				pair, rest, _ = strings.Cut(rest, ";")
				if name, value, ok := strings.Cut(strings.Trim(pair, " \t"), "="); ok && !yield(strings.TrimRight(name, " \t"), value) {
					return
				}
			}
		}
	}
}

// onlyKeyCookies says whether the origin gets no cookies on a fetch for the store but
// those that are in the key.
func onlyKeyCookies(rt *route.Route) bool {
	return rt.Key.Only != nil && *rt.Key.Only
}

// keyCookies returns the cookies that are in the key as a field value, "" for none.
func keyCookies(r *Request) string {
	var pairs []string
	for _, c := range keyedCookies(nil, r) {
		if c.value != "" || !slices.Contains(r.Route.Key.Cookies, c.name) {
			pairs = append(pairs, c.name+"="+c.value)
		}
	}
	return strings.Join(pairs, "; ")
}

// leavesOut says whether a fetch for the store leaves out parameters or cookies of r.
// What the origin answers to r itself is not what all with the same key may get then.
func leavesOut(r *Request) bool {
	if query := r.Query(); len(r.Route.AppendQuery(nil, query)) != len(query) {
		return true
	}
	return onlyKeyCookies(r.Route) && hasUnkeyedCookies(r)
}

// sendsUnkeyedCookies reports whether a fetch on behalf of all with r's key would carry a
// cookie that the key does not have. Any such cookie may be a session.
func sendsUnkeyedCookies(r *Request) bool {
	if onlyKeyCookies(r.Route) || slices.Contains(r.Route.Key.Headers, "cookie") {
		return false
	}
	for _, f := range r.Fields {
		if f.Name != "cookie" {
			continue
		}
		for pair := range strings.SplitSeq(f.Value, ";") {
			if strings.Trim(pair, " \t") != "" && !strings.Contains(pair, "=") {
				return true // it has no name
			}
		}
	}
	return hasUnkeyedCookies(r)
}

// hasUnkeyedCookies reports whether r has a named cookie whose value is not in the key.
func hasUnkeyedCookies(r *Request) bool {
	for name := range cookies(r.Fields) {
		if !slices.Contains(r.Route.Key.Cookies, name) && !r.Route.Cookies.Match(name) {
			return true
		}
	}
	return false
}

// keyable says whether the target can be part of a key: no control characters,
// no line breaks, of bounded length.
func keyable(r *Request) bool {
	if len(r.Target) > keyMax || r.Target == "" || r.Target[0] != '/' {
		return false
	}
	for i := range len(r.Target) {
		if r.Target[i] <= ' ' || r.Target[i] == 0x7f {
			return false
		}
	}
	return true
}

// text returns b as a string without a copy, for keys that are hashed and
// compared before b is used again.
func text(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
