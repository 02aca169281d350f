package policy

// browser.go applies a route's cache_control, which browsers and later caches get in place of the origin's header.

import (
	"slices"
	"strings"
	"time"

	"edgecdn/cache/cachekey"
	"edgecdn/internal/reason"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// clientCacheControl returns the Cache-Control that the route sends to clients in place of the
// response's own, or "" to leave it unchanged. It never makes a personal response public. stored is set
// if the response comes from the store.
func clientCacheControl(r *message.Request, status int, contentType string, fields []message.Field, stored bool,
	now time.Time) string {
	rt := r.Route
	value := rt.CacheControl(status, contentType)
	if value == "" {
		return ""
	}
	own := parseDirectives(fields, "cache-control")
	configured := parseDirectives([]message.Field{{"cache-control", value}}, "cache-control")
	forMember := mayBeForMember(r, status, fields, stored, now)
	// A rule with a TTL describes the shared copy, so its ignore does not concern the responses that avoid that copy.
	avoidsCopy := !stored && (forMember || rt.Bypass)
	if _, _, hasTTL := rt.Lifetime(status, contentType); !hasTTL || !avoidsCopy {
		own.ignore(rt.Ignores(status, contentType))
	}
	switch {
	case configured.noStore:
		return value
	case own.noStore, own.private && !configured.private:
		return ""
	case configured.private:
		return value
	case forMember, !stored && personalReason(rt, fields, &own, false) != reason.None:
		return string(message.AppendPrivately([]byte("private"), value))
	}
	return value
}

// mayBeForMember reports whether the request's credentials may have made the response personal. Of stored responses,
// that concerns those for which the origin still checks Authorization: a later cache would not let it.
func mayBeForMember(r *message.Request, status int, fields []message.Field, stored bool, now time.Time) bool {
	rt := r.Route
	_, authorized := r.Field("authorization")
	if stored && !authorized {
		return false
	}
	p := Receive(rt, status, fields, now, now)
	if stored {
		return !p.isPublic(rt)
	}
	if authorized && !(p.directives.public && p.isPublic(rt)) {
		return true
	}
	_, hasCookies := r.Field("cookie")
	if hasCookies && (rt.Bypass || cachekey.OnlyKeyCookies(rt)) {
		return true
	}
	p.SetCredentials(cachekey.AppendCredentials(nil, r))
	return p.MayBePersonal(rt) || (rt.Bypass && !p.Anonymous)
}

// applyClientCacheControl replaces the caching headers with the route's cache_control. It resets Date
// and Age, so that the client's TTL starts now.
func applyClientCacheControl(r *message.Request, fields []message.Field, status int, contentType string, stored bool,
	now time.Time) []message.Field {
	control := clientCacheControl(r, status, contentType, fields, stored, now)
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

// ResetAge removes Age, and sets Date to the current time.
func ResetAge(r *message.Request, fields []message.Field) []message.Field {
	fields = slices.DeleteFunc(fields, func(f message.Field) bool { return f.Name == "age" || f.Name == "date" })
	return append(fields, message.Field{"date", r.Date(time.Now())})
}
