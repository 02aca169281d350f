package gate

// click.go recognises the requests whose private pages may be compressed. docs/internals/attacks.md has the reasoning.

import "edgecdn/request/message"

// isSafeClick reports whether the browser asserts that a person has asked for this page, in a way that gives another
// site no measure of its compressed size with the visitor's credentials (BREACH).
func (x *Exchange) isSafeClick() bool {
	req := &x.Request
	if !req.FieldIs("sec-fetch-user", "?1") || !req.FieldIs("sec-fetch-dest", "document") {
		return false
	}
	switch site, _ := req.Field("sec-fetch-site"); site {
	case "same-origin", "none":
		return true
	case "same-site", "cross-site":
		return !x.hadAuthorization && !hasCredentials(req) && !x.routeRestrictsSomebody()
	}
	return false
}

func hasCredentials(req *message.Request) bool {
	return req.HasField("cookie") || req.AffinityCookies != "" || req.HasField("authorization") ||
		req.HasField("client-cert")
}

// routeRestrictsSomebody reports whether some client would be refused, so that being served may itself be a privilege.
func (x *Exchange) routeRestrictsSomebody() bool {
	rt := x.Request.Route
	if rt.ClientCA != "" || rt.Credentials.Required() || rt.Access.HasLists() {
		return true
	}
	const countsAddressLists = true
	return x.routeBeforeRules.Guards(x.Request.Path(), rt, countsAddressLists)
}
