package cachekey

import (
	"slices"
	"strings"

	"edgecdn/internal/buffers"
	"edgecdn/internal/glob"
	"edgecdn/internal/target"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

type cookie struct{ name, value string }

// keyedCookies appends the cookies that are in the key: the named ones, then those that match a
// pattern or are aliases, each sorted by name. All values of a repeated cookie count, in order,
// because an origin may read any of them. A named cookie that is missing counts as empty.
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
		if r.Route.Cookies.Match(name) || isKeyAlias(r.Route, name) {
			found = append(found, cookie{name, value})
		}
	}
	slices.SortStableFunc(found[named:], func(a, b cookie) int { return strings.Compare(a.name, b.name) })
	return found
}

// isKeyAlias reports whether the origin receives a cookie that it may mistake for one in the key. PHP
// reads ".", " " and "[" in a name as "_", ASP.NET ignores case, and some frameworks decode names.
func isKeyAlias(rt *route.Route, name string) bool {
	similar := func(key string) bool { // a quick check that rules out most cookies
		return key == "" || key[0] == '*' || key[0] == '%' || name[0] == '%' || foldByte(key[0]) == foldByte(name[0])
	}
	if name == "" || !slices.ContainsFunc(rt.Key.Cookies, similar) && !slices.ContainsFunc(rt.Cookies.Include, similar) ||
		OnlyKeyCookies(rt) || slices.Contains(rt.Key.Cookies, name) {
		return false
	}
	var nameBuf, keyBuf [256]byte // hits must not allocate
	folded := foldName(nameBuf[:0], name)
	matches := func(key string) bool { return glob.Match(foldName(keyBuf[:0], key), folded) }
	excluded := func(pattern string) bool { return glob.Match(pattern, name) }
	return slices.ContainsFunc(rt.Key.Cookies, matches) ||
		slices.ContainsFunc(rt.Cookies.Include, matches) && !slices.ContainsFunc(rt.Cookies.Exclude, excluded)
}

// foldName returns the form that all aliases of a cookie name share. The result uses b as its buffer.
func foldName(b []byte, name string) string {
	for i := 0; i < len(name); i++ {
		c := name[i]
		if decoded, ok := target.Unescape(name, i); ok {
			c, i = decoded, i+2
		}
		b = append(b, foldByte(c))
	}
	return buffers.UnsafeString(b)
}

func foldByte(c byte) byte {
	switch {
	case c == '.' || c == ' ' || c == '[' || c == '+':
		return '_'
	case 'A' <= c && c <= 'Z':
		return c + 'a' - 'A'
	}
	return c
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
	if !fetchesCarryCookies(r.Route) {
		return false
	}
	for _, f := range r.Fields {
		if f.Name != "cookie" {
			continue
		}
		for pair := range strings.SplitSeq(f.Value, ";") {
			if strings.Trim(pair, " \t") != "" && !strings.Contains(pair, "=") {
				return true // a cookie without a name
			}
		}
	}
	return hasUnkeyedCookies(r)
}

// hasUnkeyedCookies reports whether r has a named cookie whose value is not in the key.
func hasUnkeyedCookies(r *message.Request) bool {
	for name := range message.Cookies(r.Fields) {
		if !isKeyedCookie(r.Route, name) {
			return true
		}
	}
	return false
}

// fetchesCarryCookies reports whether a shared fetch on the route may carry cookies that are not in the key.
func fetchesCarryCookies(rt *route.Route) bool {
	return !OnlyKeyCookies(rt) && !slices.Contains(rt.Key.Headers, "cookie") && !rt.Request.Removes("cookie")
}

func isKeyedCookie(rt *route.Route, name string) bool {
	return slices.Contains(rt.Key.Cookies, name) || rt.Cookies.Match(name)
}
