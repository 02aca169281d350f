package policy

// personal.go decides whether a response may go to other clients than the one that requested it.

import (
	"slices"
	"strings"
	"time"

	"edgecdn/internal/reason"
	"edgecdn/internal/trace"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// personalReason returns why a response is for one client only, as a Cache-Status detail, or None. Every
// way of sharing a response depends on it: fills, GraphQL results, event streams and the Cache-Control
// that later caches receive. authorized is set if the request had an Authorization header that other
// clients may lack.
func personalReason(rt *route.Route, fields []message.Field, c *directives, authorized bool) reason.Reason {
	_, cookie := message.Get(fields, "set-cookie")
	names, known := VaryNames(fields)
	switch {
	case slices.Contains(fields, message.Field{"cache-control", message.ReplacementDirective}):
		return reason.Replacement
	case c.private:
		return reason.Private
	case authorized && !c.public && c.sMaxAge == directiveAbsent && !c.mustRevalidate:
		return reason.Authorization // RFC 9111 3.5
	case slices.Contains(fields, message.Field{"cache-control", message.LoginDirective}):
		return reason.Authorization
	case cookie:
		return reason.SetCookie
	case slices.ContainsFunc(fields, func(f message.Field) bool { return slices.Contains(rt.NoStoreHeaders, f.Name) }):
		return reason.NoStoreHeader
	case !known:
		return reason.VaryStar
	case slices.ContainsFunc(names, func(name string) bool { return isPerClientHeader(rt, name) }):
		return reason.VaryClient
	}
	return reason.None
}

// isPerClientHeader reports whether edge gives a request header a different value for each client or
// request. Variants are selected by the client's headers, which do not show that value.
func isPerClientHeader(rt *route.Route, name string) bool {
	perClient := slices.ContainsFunc([]string{"x-forwarded-for", "forwarded", trace.IDField}, func(own string) bool {
		_, replaced := rt.Request.Set[own]
		return route.SameHeaderName(own, name) && !rt.Request.Removes(own) && !replaced
	})
	for _, e := range rt.RequestEdits() {
		for _, part := range e.Value {
			perClient = perClient || route.SameHeaderName(e.Name, name) && (part.Placeholder == "client" || part.Placeholder == "id")
		}
	}
	return perClient
}

// clientCacheControl returns the Cache-Control that the route sends to clients in place of the
// response's own, or "" to leave it unchanged. It never makes a personal response public. stored is set
// if the response is already known not to be personal.
func clientCacheControl(r *message.Request, status int, contentType string, fields []message.Field, stored bool) string {
	value := r.Route.CacheControl(status, contentType)
	if value == "" {
		return ""
	}
	own, configured := parseDirectives(fields, "cache-control"), parseDirectives([]message.Field{{"cache-control", value}}, "cache-control")
	own.ignore(r.Route.Ignores(status, contentType))
	_, authorized := r.Field("authorization")
	switch {
	case configured.noStore:
		return value
	case own.noStore, own.private && !configured.private:
		return ""
	case stored || configured.private || personalReason(r.Route, fields, &own, authorized) == reason.None:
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

// applyClientCacheControl replaces the caching headers with the route's cache_control. It resets Date
// and Age, so that the client's TTL starts now.
func applyClientCacheControl(r *message.Request, fields []message.Field, status int, contentType string, stored bool, now time.Time) []message.Field {
	control := clientCacheControl(r, status, contentType, fields, stored)
	if control == "" {
		return fields
	}
	fields = slices.DeleteFunc(fields, func(f message.Field) bool {
		switch f.Name {
		case "cache-control", "expires", "pragma", "age", "date":
			return true
		}
		return false
	})
	return append(fields, message.Field{"cache-control", control}, message.Field{"date", r.Date(now)})
}

// ApplyClientCacheControl applies the route's cache_control to a response that is not stored.
func ApplyClientCacheControl(r *message.Request, fields []message.Field, status int, now time.Time) []message.Field {
	contentType, _ := message.Get(fields, "content-type")
	return applyClientCacheControl(r, fields, status, contentType, false, now)
}

// ApplyClientCacheControl applies the route's cache_control to headers that are sent from p.
func (p *Response) ApplyClientCacheControl(r *message.Request, fields []message.Field, now time.Time) []message.Field {
	contentType, _ := p.field("content-type")
	return applyClientCacheControl(r, fields, p.status, contentType, true, now)
}

// HasClientTTL reports whether p is a published file with message.ClientTTLDirective.
func (p *Response) HasClientTTL(rt *route.Route) bool {
	if !rt.ServesSite() {
		return false
	}
	control, _ := p.field(message.SurrogateControl)
	return strings.HasSuffix(control, message.ClientTTLDirective)
}

// RestartClientTTL resets Date and Age.
func RestartClientTTL(r *message.Request, fields []message.Field) []message.Field {
	fields = slices.DeleteFunc(fields, func(f message.Field) bool { return f.Name == "age" || f.Name == "date" })
	return append(fields, message.Field{"date", r.Date(time.Now())})
}

// IsPersonal reports whether the origin's own headers mark a response as being for one client only. The
// route's ignore setting does not apply.
func IsPersonal(rt *route.Route, fields []message.Field) bool {
	c, _ := effectiveDirectives(fields, rt.Targets)
	return personalReason(rt, fields, &c, false) != reason.None
}
