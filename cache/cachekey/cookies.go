package cachekey

import (
	"slices"
	"strings"

	"edgecdn/message"
	"edgecdn/route"
)

type cookie struct{ name, value string }

// keyedCookies appends the cookies that are in the key: the named ones, then those that match a
// pattern, each sorted by name. All values of a repeated cookie count, in order, because an
// origin may read any of them. A named cookie that is missing counts as empty.
func keyedCookies(found []cookie, r *message.Request) []cookie {
	for _, wanted := range r.Route.Key.Cookies {
		before := len(found)
		for name, value := range message.Cookies(r.Fields) {
			if name == wanted {
				found = append(found, cookie{name, value})
			}
		}
		if len(found) == before {
			found = append(found, cookie{wanted, ""})
		}
	}
	named := len(found)
	for name, value := range message.Cookies(r.Fields) {
		if r.Route.Cookies.Match(name) {
			found = append(found, cookie{name, value})
		}
	}
	slices.SortStableFunc(found[named:], func(a, b cookie) int { return strings.Compare(a.name, b.name) })
	return found
}

// OnlyKeyCookies reports whether a shared fetch sends only the cookies that are in the key.
func OnlyKeyCookies(rt *route.Route) bool {
	return rt.Key.Only != nil && *rt.Key.Only
}

// CookieHeader returns a Cookie value with the cookies that are in the key, or "".
func CookieHeader(r *message.Request) string {
	var pairs []string
	for _, c := range keyedCookies(nil, r) {
		if c.value != "" || !slices.Contains(r.Route.Key.Cookies, c.name) {
			pairs = append(pairs, c.name+"="+c.value)
		}
	}
	return strings.Join(pairs, "; ")
}

// SendsUnkeyedCookies reports whether a shared fetch for r would carry a cookie that is not in the key.
// Any such cookie may be a session.
func SendsUnkeyedCookies(r *message.Request) bool {
	if OnlyKeyCookies(r.Route) || slices.Contains(r.Route.Key.Headers, "cookie") {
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
func hasUnkeyedCookies(r *message.Request) bool {
	for name := range message.Cookies(r.Fields) {
		if !slices.Contains(r.Route.Key.Cookies, name) && !r.Route.Cookies.Match(name) {
			return true
		}
	}
	return false
}
