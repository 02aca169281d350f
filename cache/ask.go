package cache

// ask.go asks an authorising origin whether a request may go on (access.ask).

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"edgecdn/internal/target"
	"edgecdn/route"
)

// Ask reports whether the route's authorising origin lets r in, and then adds the copied
// fields to r. Otherwise that origin's answer, or an error, has been written to w.
func (c *Cache) Ask(ctx context.Context, w http.ResponseWriter, r *Request) bool {
	r.dropListed()
	// The route's rules are for the site: a lifetime or a fallback must not apply to a refusal.
	sub := r.clone()
	sub.Route = &route.Route{Origin: r.Route.Credentials.Ask.Origin, HSTS: r.Route.HSTS, Response: route.Fields{Remove: r.Route.Response.Remove}}
	sub.Outcome = Outcome{Detail: "ask"}
	out := c.askRequest(ctx, sub, r.Route.Credentials.Ask.Path)
	x := &exchange{cache: c, w: w, hr: out.request, r: sub}
	if c.looped(r) {
		x.failLoop()
		return false
	}
	sent := time.Now()
	resp, fields, err := c.forward(&out)
	switch {
	case err != nil:
		c.stats.FetchErrors.Add(1)
		x.failFetch(err)
	case resp.StatusCode/100 != 2:
		got := c.receive(sub, resp, fields, sent)
		x.relay(resp, setField(got.fields, "cache-control", "no-store"), got.sized)
	default:
		r.copyIdentity(fields)
		discard(resp)
		return true
	}
	return false
}

// askRequest describes r in the fields that services made for Traefik and Caddy
// (X-Forwarded-*) and for nginx (X-Original-*) read.
func (c *Cache) askRequest(ctx context.Context, r *Request, path string) originRequest {
	r.Authority = r.Host // one spelling, the one that chose the route
	// With the origin's try list, a 403 would lead on to a page whose 200 allows everybody.
	out := c.outgoing(target.WithExact(ctx), r, true)
	out.request.Method, out.target = http.MethodGet, path
	out.fields = slices.DeleteFunc(out.fields, func(f Field) bool {
		name := strings.ReplaceAll(f.Name, "_", "-") // as CGI reads it
		return conditional(name) || hopByHop(name) || strings.HasPrefix(name, "content-") ||
			strings.HasPrefix(name, "x-original-") || name != f.Name && untrusted(name)
	})
	if r.acceptsEvents() { // the header timeout must hold, which it does not for event streams
		out.fields = drop(out.fields, "accept")
	}
	out.fields = append(out.fields,
		Field{"x-forwarded-method", r.Method}, Field{"x-forwarded-uri", r.Target},
		Field{"x-original-method", r.Method}, Field{"x-original-uri", r.Target},
		Field{"x-original-url", r.Scheme + "://" + r.Host + r.Target})
	return out
}

// copyIdentity adds the copied fields of the authorising origin's answer. One that is not
// in the cache key makes the response personal, so the request bypasses the cache.
func (r *Request) copyIdentity(answer []Field) {
	personal := false
	for _, f := range answer {
		if slices.Contains(r.Route.Credentials.Ask.Copy, f.Name) {
			r.Fields = append(r.Fields, Field{strings.Clone(f.Name), strings.Clone(f.Value)})
			personal = personal || !slices.Contains(r.Route.Key.Headers, f.Name)
		}
	}
	if personal {
		r.Route = new(*r.Route)
		r.Route.Bypass = true
	}
}
