package gate

// credentials.go enforces signed URLs, passwords and authorising origins. It runs before
// Lookup and Handler, which therefore see only authorised requests, without the
// credentials that were checked here.

import (
	"context"
	"net/http"
	"slices"

	"edgecdn/access"
	"edgecdn/access/signedurl"
	"edgecdn/internal/target"
	"edgecdn/message"
)

// dropCopied removes the fields that only an authorising origin may set.
func (x *Exchange) dropCopied() {
	req := &x.Request
	req.Fields = slices.DeleteFunc(req.Fields, func(f message.Field) bool { return req.Route.IsCopied(f.Name) })
}

func (x *Exchange) dropAuthorization() {
	x.Request.Fields = slices.DeleteFunc(x.Request.Fields, func(f message.Field) bool { return f.Name == "authorization" })
}

// checkCredentials does the checks that cannot block. After NeedsHandler, authorize does
// the rest.
func (x *Exchange) checkCredentials() (v access.Verdict) {
	checker, req := x.listener.hooks.Credentials, &x.Request
	want := &req.Route.Credentials
	if req.Method == methodPurge && req.Route.Respond == nil {
		return v // needs a token or an address of purge_from instead
	}
	if want.Signature != nil {
		signed := signedurl.Request{Method: req.Method, Scheme: req.Scheme, Host: req.Host, Target: req.Target, Client: req.Client.Addr()}
		if req.Target, v = checker.CheckSignature(want.Signature, &signed); v.Action == access.Deny {
			return v
		}
	}
	if want.Passwords != nil {
		authorization, _ := req.Field("authorization")
		if v = checker.CheckPassword(want.Passwords, authorization); v.Action != access.Allow {
			return v
		}
	} else if authorization, ok := req.Field("authorization"); ok {
		if ours, unverified := access.RecognizePassword(x.realms, req.Target, authorization); ours {
			x.dropAuthorization()
		} else if unverified != nil {
			v.Action = access.NeedsHandler
		}
	}
	if want.Ask != nil {
		return access.Verdict{Action: access.NeedsHandler}
	}
	if want.Passwords != nil {
		x.dropAuthorization()
	}
	return v
}

// authorize does the checks that may block. If it returns false the request has been answered.
func (w *response) authorize(ctx context.Context) bool {
	x := w.x
	hooks, req := &x.listener.hooks, &x.Request
	want := req.Route.Credentials
	authorization, _ := req.Field("authorization")
	ours, v := true, access.Verdict{}
	if want.Passwords != nil {
		v = hooks.Credentials.VerifyPassword(ctx, want.Passwords, authorization, req.Client.Addr())
	} else {
		ours, v = hooks.Credentials.VerifyUnsolicited(ctx, x.realms, req.Target, authorization, req.Client.Addr())
	}
	if v.Action == access.Deny {
		x.deny(v)
		w.sendReply()
		return false
	}
	if ours {
		x.dropAuthorization()
	}
	if want.Ask != nil {
		if target.HasDotSegment(req.Target) { // the two origins could read /public/../admin differently
			w.refuse(http.StatusBadRequest, "ambiguous path")
			return false
		}
		if !hooks.Ask(ctx, w, req) {
			hooks.Credentials.Stats().Asks.Add(1)
			x.listener.stats.Denied.Add(1)
			x.Refused = "not authorised by origin " + want.Ask.Origin
			return false
		}
	}
	if req.Route.Respond != nil {
		x.respond(req.Route.Respond)
		w.sendReply()
		return false
	}
	return true
}
