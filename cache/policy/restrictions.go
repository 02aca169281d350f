package policy

import (
	"slices"
	"time"

	"edgecdn/message"
	"edgecdn/route"
)

// Restrictions returns what limits the sharing of an origin's response to a GET or HEAD: the
// directives private and no-store, and the names in Vary. Any personal response counts as
// private. The route's targets, ignore and strip_set_cookie apply.
func Restrictions(rt *route.Route, status int, fields []message.Field) (directives, vary []string) {
	p := receiveDiscarded(rt, status, fields, time.Time{})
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

// Reusable reports whether a response to r that arrived now could be stored and sent to other requests without
// revalidation. anonymous is as in Received.
func Reusable(r *message.Request, status int, fields []message.Field, anonymous bool, now time.Time) bool {
	p := receiveDiscarded(r.Route, status, fields, now)
	p.Anonymous = anonymous
	_, authorized := r.Field("authorization")
	ok, _ := shareable(r.Route, &p, authorized)
	return ok && p.Fresh(r.Route)
}

func receiveDiscarded(rt *route.Route, status int, fields []message.Field, now time.Time) Received {
	if fields = slices.Clone(fields); rt.StripSetCookie {
		fields = message.Drop(fields, "set-cookie")
	}
	return Receive(rt, status, fields, now, now)
}
