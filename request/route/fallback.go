package route

// fallback.go compiles the replacements for an origin's failure or error response: other origins and
// error pages.

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
)

// Fallback configures the replacement for an origin's failure or error response. A route inherits each
// unset key from its host.
type Fallback struct {
	// A single fallback origin; shorthand for `origins`.
	Origin string `yaml:"origin"`
	// Up to 8 origins to try in order for GET and HEAD, after a failure or a status in `statuses`. A fallback's
	// response can be cached only if it replaces a 4xx. If `statuses` lists 404, requests with other methods go
	// directly to the first of these origins that is an ordinary HTTP server.
	Origins []string `yaml:"origins"`
	// Status codes from 400 to 599 that trigger the fallback. Default: [502, 503, 504].
	Statuses []int `yaml:"statuses"`
	// Rewrite for the fallback origins. `{}` sends the client's path and query unchanged. Default: the
	// route's rewrite.
	Rewrite *Rewrite `yaml:"rewrite"`
	// Error page file, at most 1 MiB, sent when no origin responds. If `statuses` is set, the page is sent for those
	// statuses. The file is read again on reload.
	Page string `yaml:"page"`
	// Status code for `page`. With `origins` and no `page`, this status replaces a 200 from the last origin, which
	// then serves as a source of error pages. Default: a page keeps the status that it replaces; an origin keeps its
	// own.
	Status int `yaml:"status"`
	// Error page files by status (`404`) or class (`5xx`). Each page replaces the body of the responses with that
	// status, whether they come from an origin or from edge.
	Pages map[string]string `yaml:"pages"`

	// Resolved holds Page and Pages by status. It is set during compilation.
	Resolved map[string]ErrorPage `yaml:"-"`
	// OriginStatus is Status if that applies to responses from the last of Origins. It is set during
	// compilation.
	OriginStatus int `yaml:"-"`
}

// ErrorPage is a file that is sent in place of an error response.
type ErrorPage struct {
	Body, Type string
	Status     int // 0 keeps the response's status
	file       string
	isOutdated bool // the file can no longer be read
}

const fallbacksMax = 8

// HasOrigins reports whether f itself names an origin.
func (f Fallback) HasOrigins() bool { return f.Origin != "" || len(f.Origins) > 0 }

// withShorthandsExpanded returns f with its shorthands expanded. It must run before merging, so that a
// host's outage page does not become a route's 404 page.
func (f Fallback) withShorthandsExpanded() Fallback {
	if f.Resolved != nil {
		return f
	}
	f.Resolved = map[string]ErrorPage{}
	if f.Origin != "" {
		f.Origins = []string{f.Origin}
	}
	if f.HasOrigins() && f.Page == "" && f.Status >= 400 {
		f.OriginStatus = f.Status
	}
	if f.Page != "" && len(f.Statuses) > 0 {
		for _, status := range f.Statuses {
			f.Resolved[strconv.Itoa(status)] = ErrorPage{file: f.Page, Status: f.Status}
		}
		if slices.Max(f.Statuses) < 500 { // a 4xx page must not be used for outages
			f.Page, f.Status = "", 0
		}
	}
	for status, file := range lowerKeys(f.Pages) {
		f.Resolved[status] = ErrorPage{file: file}
	}
	return f
}

func mergeFallback(host, path Fallback) Fallback {
	host, out := host.withShorthandsExpanded(), path.withShorthandsExpanded()
	if out.Origins == nil {
		out.Origins, out.OriginStatus = host.Origins, host.OriginStatus
	}
	if out.Statuses == nil {
		out.Statuses = host.Statuses
	}
	inherit(&out.Rewrite, host.Rewrite)
	out.Page, out.Status = cmp.Or(out.Page, host.Page), cmp.Or(out.Status, host.Status)
	own := out.Resolved
	out.Resolved = maps.Clone(host.Resolved)
	maps.Copy(out.Resolved, own)
	return out
}

func (r *Route) compileFallback(p *Policy) {
	f := p.Fallback.withShorthandsExpanded()
	r.Fallbacks = slices.DeleteFunc(slices.Clone(f.Origins), func(name string) bool { return name == p.Origin })
	r.fallbackStatuses = f.Statuses
	if f.Statuses == nil {
		r.fallbackStatuses = []int{502, 503, 504}
	}
	// If there is an outage page, even an inherited one, Status applies to it and not to the last
	// origin. The exception is a 4xx status in a fallback that only 4xx responses trigger.
	notFound := f.OriginStatus/100 == 4 && !r.fallsBackOn5xx()
	if f.OriginStatus != 0 && (notFound || f.Page == "") && f.Origins[len(f.Origins)-1] != p.Origin {
		if r.errorOriginStatus = f.OriginStatus; f.Status == f.OriginStatus {
			f.Status = 0
		}
	}
	r.fallbackRewrite = compileRewrite(cmp.Or(f.Rewrite, p.Rewrite))
	r.outagePage = ErrorPage{file: f.Page, Status: f.Status}
	if len(f.Resolved) > 0 {
		r.errorPages = maps.Clone(f.Resolved)
	}
}

// FallsBack reports whether a response with this status triggers the fallback to the next origin.
func (r *Route) FallsBack(status int) bool { return slices.Contains(r.fallbackStatuses, status) }

func (r *Route) fallsBackOn5xx() bool {
	return slices.ContainsFunc(r.fallbackStatuses, func(status int) bool { return status >= 500 })
}

// NextOrigin returns the fallback origin that follows the given origin, or "" if there is none.
func (r *Route) NextOrigin(after string) string {
	if i := slices.Index(r.Fallbacks, after) + 1; i < len(r.Fallbacks) {
		return r.Fallbacks[i]
	}
	return ""
}

// FallbackStatus returns the status that replaces a 200 from the given fallback origin, or 0 to keep
// it.
func (r *Route) FallbackStatus(origin string) int {
	if r.errorOriginStatus == 0 || origin != r.Fallbacks[len(r.Fallbacks)-1] {
		return 0
	}
	return r.errorOriginStatus
}

// NextAfterFailure is like NextOrigin, but for an origin that has failed. It skips a fallback that only
// supplies a 4xx page, because an outage must not be reported as "not found".
func (r *Route) NextAfterFailure(failed string) string {
	next := r.NextOrigin(failed)
	if r.FallbackStatus(next)/100 == 4 && !r.fallsBackOn5xx() {
		return ""
	}
	return next
}

// PageFor returns the error page that replaces responses with the given status.
func (r *Route) PageFor(status int) (page ErrorPage, ok bool) {
	if r.errorPages == nil || status < 400 {
		return page, false
	}
	code := strconv.Itoa(status)
	if page, ok = r.errorPages[code]; !ok {
		page, ok = r.errorPages[code[:1]+"xx"]
	}
	return page, ok && page.file != ""
}

// OutagePage returns the page to send if no origin responded: fallback.page if set, or else the result
// of PageFor.
func (r *Route) OutagePage(status int) (ErrorPage, bool) {
	if r.outagePage.file != "" {
		return r.outagePage, true
	}
	return r.PageFor(status)
}

func validateFallback(at string, p *Policy, origin func(string) string, r reporter) {
	f := &p.Fallback
	check := func(at, name string) {
		validateOrigin(at, name, origin, r)
		if name != "" && name == p.Origin {
			r.add(at, "%q cannot be its own fallback: choose another origin", name)
		}
	}
	check(at+".origin", f.Origin)
	if f.Origin != "" && f.Origins != nil {
		r.add(at+".origins", "cannot be combined with origin: remove one")
	}
	for k, name := range f.Origins {
		if k >= fallbacksMax || name == "" || slices.Index(f.Origins, name) < k {
			r.add(at+".origins", "must list at most %d origins, without duplicates", fallbacksMax)
			break
		}
		check(fmt.Sprintf("%s.origins[%d]", at, k), name)
	}
	for k, status := range f.Statuses {
		if status < 400 || status > 599 {
			r.add(fmt.Sprintf("%s.statuses[%d]", at, k), "%d is not an error status: use 400 to 599", status)
		}
	}
	for _, status := range slices.Sorted(maps.Keys(f.Pages)) {
		if _, _, ok := parseStatus(status); !ok || status[0] < '4' {
			r.add(at+".pages."+status, "%q is not an error status: use 400 to 599, 4xx or 5xx", status)
		}
	}
	f.Rewrite.validate(at+".rewrite", r)
	if f.Status != 0 && (f.Status < 200 || f.Status > 599 || f.Status == 204 || f.Status == 205 || f.Status == 206 || f.Status/100 == 3) {
		r.add(at+".status", "%d is not a valid status for an error page: use 200, or 400 to 599", f.Status)
	}
}
