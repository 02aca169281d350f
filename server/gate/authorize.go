package gate

import (
	"context"
	"slices"

	"edgecdn/request/access"
)

// authorize runs the access checks that may block, and reports whether the handler may serve
// the request. If not, a response has been written.
func (w *response) authorize(ctx context.Context) bool {
	x := w.x
	hooks, req := &x.listener.hooks, &x.Request
	v := hooks.Credentials.Authorize(ctx, w, req, x.realms, hooks.Subrequest)
	w.hasLoginCookies = len(req.SetCookies) > 0
	switch {
	case v.Action == access.Responded:
		x.listener.stats.Denied.Add(1)
		x.RefusalReason = v.Reason
		return false
	case v.Action != access.Allow:
		x.deny(v)
	case req.Route.Respond != nil:
		x.respondFixed(req.Route.Respond)
	default:
		return true
	}
	w.sendReply()
	return false
}

// addCookies adds Request.SetCookies to the final header. The origin's cookies come last, so
// that its logout wins over a renewed session.
func (w *response) addCookies() {
	cookies := w.x.Request.SetCookies
	if len(cookies) == 0 {
		return
	}
	h := w.Header()
	h["Set-Cookie"] = slices.Concat(cookies, h["Set-Cookie"])
	if w.hasLoginCookies {
		access.MakePrivate(h)
	}
}
