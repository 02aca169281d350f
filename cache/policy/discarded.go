package policy

// discarded.go carries the caching restrictions of discarded responses over to the response that
// replaces them.
//
// With try or a fallback, the final response depends on the earlier ones. If a 404 was private, varied
// by a cookie or had no TTL, then another visitor might have received a page instead.

import (
	"slices"
	"strings"
	"time"

	"edgecdn/cache/cachekey"
	"edgecdn/internal/reason"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// DiscardedResponses collects the restrictions of the discarded responses to one request.
type DiscardedResponses struct {
	request        *message.Request
	route          *route.Route
	sawUnshareable bool     // a discarded response was not reusable, so it may depend on the visitor
	directives     []string // private, no-store
	vary           []string
	noStoreHeaders []message.Field // headers in cache.no_store_headers; the ignore setting does not apply
}

// NewDiscardedResponses returns an empty DiscardedResponses for a routed request.
func NewDiscardedResponses(r *message.Request) DiscardedResponses {
	return DiscardedResponses{request: r, route: r.Route}
}

// Add records a discarded response to a GET or HEAD, which arrived at now. It reads the header as the
// route's cache settings require. A response that is personal, or that could not have been cached,
// counts as private. static marks a response from a directory, a bucket or a published site, which
// cannot depend on the visitor even if it is not cacheable.
func (d *DiscardedResponses) Add(status int, fields []message.Field, static bool, now time.Time) {
	p := d.receive(status, fields, time.Time{})
	if p.directives.noStore {
		d.directives = addMissing(d.directives, "no-store")
	}
	unshared := !static && !d.route.Bypass && !d.isReusable(status, fields, now)
	if unshared || personalReason(d.route, p.Fields, &p.directives, false) != reason.None {
		d.directives = addMissing(d.directives, "private")
	}
	vary, known := VaryNames(p.Fields)
	if !known {
		vary = []string{"*"}
	}
	d.sawUnshareable, d.vary = d.sawUnshareable || unshared, addMissing(d.vary, vary...)
	for _, f := range fields {
		if slices.Contains(d.route.NoStoreHeaders, f.Name) && f.Name != "set-cookie" {
			d.noStoreHeaders = append(d.noStoreHeaders, f)
		}
	}
}

// isReusable reports whether a response could be stored and sent to other requests without
// revalidation.
func (d *DiscardedResponses) isReusable(status int, fields []message.Field, now time.Time) bool {
	p := d.receive(status, fields, now)
	p.SetCredentials(cachekey.AppendCredentials(nil, d.request))
	_, authorized := d.request.Field("authorization")
	ok, _ := shareable(d.route, &p, authorized)
	return ok && p.Fresh(d.route)
}

// receive is Receive on a copy of fields, with strip_set_cookie applied.
func (d *DiscardedResponses) receive(status int, fields []message.Field, now time.Time) Received {
	if fields = slices.Clone(fields); d.route.StripSetCookie {
		fields = message.Drop(fields, "set-cookie")
	}
	return Receive(d.route, status, fields, now, now)
}

// ApplyTo returns the header of the final response with the restrictions added. It may
// modify fields.
func (d *DiscardedResponses) ApplyTo(fields []message.Field) []message.Field {
	for _, name := range d.vary {
		if own, _ := VaryNames(fields); name != message.AcceptEncoding && !slices.Contains(own, name) {
			fields = append(fields, message.Field{Name: "vary", Value: name})
		}
	}
	for _, f := range d.noStoreHeaders {
		if _, ok := message.Get(fields, f.Name); !ok {
			fields = append(fields, f)
		}
	}
	if len(d.directives) == 0 {
		return fields
	}
	// The try step may already have added ReplacementDirective. It must stay on a header line of its
	// own.
	mark := message.Field{Name: "cache-control", Value: message.ReplacementDirective}
	marked := d.sawUnshareable || slices.Contains(fields, mark)
	fields = slices.DeleteFunc(fields, func(f message.Field) bool { return f == mark })
	// Targeted headers override Cache-Control, here or in a later cache.
	names := []string{"cache-control"}
	for _, f := range fields {
		if strings.HasSuffix(f.Name, "-cache-control") || f.Name == message.SurrogateControl || f.Name == "edge-control" ||
			slices.Contains(d.route.Targets, f.Name) {
			names = addMissing(names, f.Name)
		}
	}
	for _, name := range names {
		fields = message.Set(fields, name, d.restrictCacheControl(message.Values(fields, name)))
	}
	if marked {
		fields = append(fields, mark)
	}
	return fields
}

// restrictCacheControl returns the directives in values, with the collected ones in place of public.
func (d *DiscardedResponses) restrictCacheControl(values []string) string {
	directives := slices.Clone(d.directives)
	for member := range strings.SplitSeq(strings.Join(values, ","), ",") {
		if member = strings.TrimSpace(member); member != "" && !strings.EqualFold(member, "public") && !slices.Contains(d.directives, member) {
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
