// Package discarded carries the caching restrictions of discarded responses over to the
// response that replaces them.
//
// With try or a fallback, the final response was chosen by the earlier ones. If a 404 was
// private, varied by a cookie or had no TTL, then another visitor might have received a page instead.
package discarded

import (
	"context"
	"slices"
	"strings"
	"time"

	"edgecdn/cache/cachekey"
	"edgecdn/cache/policy"
	"edgecdn/message"
	"edgecdn/route"
)

// Headers collects the restrictions of the discarded responses to one request.
type Headers struct {
	request    *message.Request
	route      *route.Route
	unshared   bool     // a response that may depend on the visitor could not have been reused
	directives []string // private, no-store
	vary       []string
	markers    []message.Field // those of cache.no_store_headers, which no ignore overrides
}

// For returns empty Headers for the origin request that has the given context.
func For(ctx context.Context) Headers {
	if r := message.FromContext(ctx); r != nil && r.Route != nil {
		return Headers{request: r, route: r.Route}
	}
	return Headers{route: new(route.Route)}
}

// Add records a discarded response, judged by the route's settings like any other. static says that it
// comes from a directory, a bucket or a published site, which see no credentials and so need no TTL.
func (h *Headers) Add(status int, fields []message.Field, static bool) {
	directives, vary := policy.Restrictions(h.route, status, fields)
	if r := h.request; r != nil && !static && !r.Route.Bypass &&
		!policy.Reusable(r, status, fields, !cachekey.SendsUnkeyedCookies(r), time.Now()) {
		h.unshared, directives = true, append(directives, "private")
	}
	h.directives, h.vary = addMissing(h.directives, directives...), addMissing(h.vary, vary...)
	for _, f := range fields {
		if slices.Contains(h.route.NoStoreHeaders, f.Name) && f.Name != "set-cookie" {
			h.markers = append(h.markers, f)
		}
	}
}

// ApplyTo returns the header of the final response with the restrictions added. It may
// modify fields.
func (h *Headers) ApplyTo(fields []message.Field) []message.Field {
	for _, name := range h.vary {
		if own, _ := policy.VaryNames(fields); name != message.AcceptEncoding && !slices.Contains(own, name) {
			fields = append(fields, message.Field{Name: "vary", Value: name})
		}
	}
	for _, f := range h.markers {
		if _, ok := message.Get(fields, f.Name); !ok {
			fields = append(fields, f)
		}
	}
	if len(h.directives) == 0 {
		return fields
	}
	// try may have marked the response already. The mark must stay on a line of its own.
	mark := message.Field{Name: "cache-control", Value: message.ReplacementDirective}
	marked := h.unshared || slices.Contains(fields, mark)
	fields = slices.DeleteFunc(fields, func(f message.Field) bool { return f == mark })
	// Targeted headers override Cache-Control, here or in a later cache.
	names := []string{"cache-control"}
	for _, f := range fields {
		if strings.HasSuffix(f.Name, "-cache-control") || f.Name == message.SurrogateControl || f.Name == "edge-control" ||
			slices.Contains(h.route.Targets, f.Name) {
			names = addMissing(names, f.Name)
		}
	}
	for _, name := range names {
		fields = message.Set(fields, name, h.restrict(message.Values(fields, name)))
	}
	if marked {
		fields = append(fields, mark)
	}
	return fields
}

// restrict returns the directives in values, with the collected ones in place of public.
func (h *Headers) restrict(values []string) string {
	directives := slices.Clone(h.directives)
	for member := range strings.SplitSeq(strings.Join(values, ","), ",") {
		if member = strings.TrimSpace(member); member != "" && !strings.EqualFold(member, "public") && !slices.Contains(h.directives, member) {
			directives = append(directives, member)
		}
	}
	return strings.Join(directives, ", ")
}

func addMissing(list []string, items ...string) []string {
	list = append(list, items...)
	slices.Sort(list)
	return slices.Compact(list)
}
