package proxy

// ask.go asks an authorising origin whether a request may go on (access.ask).

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"edgecdn/internal/target"
	"edgecdn/message"
	"edgecdn/route"
)

// Ask reports whether the route's authorising origin lets r in, and then adds the copied
// fields to r. Otherwise that origin's answer, or an error, has been written to w.
func (p *Proxy) Ask(ctx context.Context, w http.ResponseWriter, r *message.Request) bool {
	r.DropConnectionFields()
	// The route's rules are for the site: a lifetime or a fallback must not apply to a refusal.
	sub := r.Clone()
	sub.Route = &route.Route{Origin: r.Route.Credentials.Ask.Origin, HSTS: r.Route.HSTS, Response: route.Fields{Remove: r.Route.Response.Remove}}
	sub.Outcome = message.Outcome{Detail: "ask"}
	out := p.askRequest(ctx, sub, r.Route.Credentials.Ask.Path)
	x := &Exchange{proxy: p, w: w, hr: out.request, r: sub}
	if p.Looped(r) {
		x.failLoop()
		return false
	}
	sent := time.Now()
	resp, fields, err := p.forward(&out)
	switch {
	case err != nil:
		p.stats.FetchErrors.Add(1)
		x.FailFetch(err)
	case resp.StatusCode/100 != 2:
		got := p.Receive(sub, resp, fields, sent)
		got.Fields = message.Set(got.Fields, "cache-control", "no-store")
		x.Relay(&got)
	default:
		copyIdentity(r, fields)
		discard(resp)
		return true
	}
	return false
}

// askRequest describes r in the fields that services made for Traefik and Caddy
// (X-Forwarded-*) and for nginx (X-Original-*) read.
func (p *Proxy) askRequest(ctx context.Context, r *message.Request, path string) originRequest {
	r.Authority = r.Host // one spelling, the one that chose the route
	// With the origin's try list, a 403 would lead on to a page whose 200 allows everybody.
	out := p.outgoing(target.WithExact(ctx), r, true)
	out.request.Method, out.target = http.MethodGet, path
	out.fields = slices.DeleteFunc(out.fields, func(f message.Field) bool {
		name := strings.ReplaceAll(f.Name, "_", "-") // as CGI reads it
		return message.IsConditional(name) || message.IsHopByHop(name) || strings.HasPrefix(name, "content-") ||
			strings.HasPrefix(name, "x-original-") || name != f.Name && untrusted(name)
	})
	if r.AcceptsEvents() { // the header timeout must hold, which it does not for event streams
		out.fields = message.Drop(out.fields, "accept")
	}
	out.fields = append(out.fields,
		message.Field{"x-forwarded-method", r.Method}, message.Field{"x-forwarded-uri", r.Target},
		message.Field{"x-original-method", r.Method}, message.Field{"x-original-uri", r.Target},
		message.Field{"x-original-url", r.Scheme + "://" + r.Host + r.Target})
	return out
}

// copyIdentity adds the copied fields of the authorising origin's answer. One that is not
// in the cache key makes the response personal, so the request bypasses the cache.
func copyIdentity(r *message.Request, answer []message.Field) {
	personal := false
	for _, f := range answer {
		if slices.Contains(r.Route.Credentials.Ask.Copy, f.Name) {
			r.Fields = append(r.Fields, message.Field{strings.Clone(f.Name), strings.Clone(f.Value)})
			personal = personal || !slices.Contains(r.Route.Key.Headers, f.Name)
		}
	}
	if personal {
		r.Route = new(*r.Route)
		r.Route.Bypass = true
	}
}
