package cache

// personal.go decides whether a response may go to other clients than the one that requested it.

import (
	"slices"
	"strings"

	"edgecdn/internal/trace"
	"edgecdn/route"
)

// personal returns why a response is for one client only, as a Cache-Status detail, or "".
// Every way of sharing a response depends on it: fills, GraphQL results, event streams and
// the Cache-Control that later caches receive. authorized says that the request had an
// Authorization header that other clients may lack.
func personal(rt *route.Route, fields []Field, c *control, authorized bool) string {
	_, cookie := fieldValue(fields, "set-cookie")
	names, known := varyNames(fields)
	switch {
	case c.private:
		return "private"
	case authorized && !c.public && c.sMaxAge == absent && !c.mustRevalidate:
		return "authorization" // RFC 9111 3.5
	case cookie:
		return "set-cookie"
	case !known:
		return "vary-star"
	case slices.ContainsFunc(names, func(name string) bool { return setPerClient(rt, name) }):
		return "vary-client"
	}
	return ""
}

// setPerClient reports whether edge gives a request header a different value for each client
// or request. Variants are selected by the client's headers, which do not show that value.
func setPerClient(rt *route.Route, name string) bool {
	perClient := slices.ContainsFunc([]string{"x-forwarded-for", "forwarded", trace.IDField}, func(own string) bool {
		return sameName(own, name) && !rt.Request.Removes(own) && !replaces(rt.RequestEdits(), own)
	})
	for _, e := range rt.RequestEdits() {
		for _, part := range e.Value {
			perClient = perClient || sameName(e.Name, name) && (part.Placeholder == "client" || part.Placeholder == "id")
		}
	}
	return perClient
}

// sameName reports whether CGI, PHP and WSGI read two lower-case header names as one: they do
// not distinguish "-", "_" and ".".
func sameName(a, b string) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range len(a) {
		if a[i] != b[i] && !(isSeparator(a[i]) && isSeparator(b[i])) {
			return false
		}
	}
	return true
}

func isSeparator(c byte) bool { return c == '-' || c == '_' || c == '.' }

// clientControl returns the Cache-Control that the route sends to clients in place of the
// response's own, or "" to keep that. It never makes a personal response public. stored says
// that the response is already known not to be personal.
func clientControl(r *Request, status int, contentType string, fields []Field, stored bool) string {
	value := r.Route.CacheControl(status, contentType)
	if value == "" {
		return ""
	}
	own, configured := parseControl(fields, "cache-control"), parseControl([]Field{{"cache-control", value}}, "cache-control")
	own.ignore(r.Route.Ignores(status, contentType))
	_, authorized := r.Field("authorization")
	switch {
	case configured.noStore:
		return value
	case own.noStore, own.private && !configured.private:
		return ""
	case stored || configured.private || personal(r.Route, fields, &own, authorized) == "":
		return value
	}
	private := "private"
	for member := range strings.SplitSeq(value, ",") {
		if name, _, _ := nextDirective(strings.ToLower(member)); name != "public" && name != "s-maxage" {
			private += ", " + strings.TrimSpace(member)
		}
	}
	return private
}
