package policy

import (
	"slices"

	"edgecdn/message"
	"edgecdn/route"
)

// Restrictions returns what limits the sharing of an origin's response to a GET or HEAD: the
// directives private and no-store, and the names in Vary. Any personal response counts as
// private. The route's targets, ignore and strip_set_cookie apply.
func Restrictions(rt *route.Route, status int, fields []message.Field) (directives, vary []string) {
	p := Received{Code: status, Fields: slices.Clone(fields)}
	if rt.StripSetCookie {
		p.Fields = message.Drop(p.Fields, "set-cookie")
	}
	p.readDirectives(rt)
	if p.directives.noStore {
		directives = append(directives, "no-store")
	}
	if personal(rt, p.Fields, &p.directives, false) != "" {
		directives = append(directives, "private")
	}
	vary, known := VaryNames(p.Fields)
	if !known {
		vary = []string{"*"}
	}
	return directives, vary
}
