package gate

import (
	"context"

	"edgecdn/access"
)

// authorize runs the access checks that may block, and reports whether the handler may serve
// the request. If not, a response has been written.
func (w *response) authorize(ctx context.Context) bool {
	x := w.x
	hooks, req := &x.listener.hooks, &x.Request
	switch v := hooks.Credentials.Authorize(ctx, w, req, x.realms, hooks.Subrequest); {
	case v.Action == access.Responded:
		x.listener.stats.Denied.Add(1)
		x.Refused = v.Reason
		return false
	case v.Action != access.Allow:
		x.deny(v)
	case req.Route.Respond != nil:
		x.respond(req.Route.Respond)
	default:
		return true
	}
	w.sendReply()
	return false
}
