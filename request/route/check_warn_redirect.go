package route

// check_warn_redirect.go finds mistakes in redirects. Browsers remember a permanent redirect long
// after it is corrected.

import (
	"cmp"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// browserRedirectsMax is the number of consecutive redirects that browsers follow.
const browserRedirectsMax = 20

var (
	// foreignPlaceholderPattern matches the placeholders of nginx, Apache, Varnish and Netlify.
	foreignPlaceholderPattern = regexp.MustCompile(`[$\\][1-9]|\$(host|scheme|server_name|request_uri|uri|is_args|args|query_string)\b|:splat\b|/:[a-z]\w+`)
	// samplePathReplacer turns a pattern into a path that matches it.
	samplePathReplacer = strings.NewReplacer("*", "1", "#", "1")
)

func warnForeignPlaceholder(at, to string, r reporter) {
	if found := foreignPlaceholderPattern.FindString(to); found != "" {
		r.add(at, "%s is not a placeholder and is sent literally: use {1} for the first wildcard, or {path} or {query}", strings.TrimPrefix(found, "/"))
	}
}

func (w *Rewrite) warn(at string, r reporter) {
	if w != nil {
		warnForeignPlaceholder(at+".to", w.To, r)
	}
}

// redirectWarnings checks one list of redirects for all hosts that share it.
type redirectWarnings struct {
	compiled     Route
	destinations map[string]bool // the host names that locations spell out
	checked      seenSet         // the hosts that were checked for loops; "" stands for all but destinations
}

func newRedirectWarnings(redirects []Redirect) *redirectWarnings {
	list := compileRedirects(redirects, nil)
	w := &redirectWarnings{destinations: map[string]bool{}, checked: seenSet{}}
	w.compiled = Route{redirects: list.redirects, redirectIndex: list.index}
	for k := range redirects {
		_, rest, _ := strings.Cut(redirects[k].To, "://")
		w.destinations[rest[:strings.IndexAny(rest+"/", "/{")]] = true
	}
	return w
}

func (w *redirectWarnings) warn(at string, h *Host, r reporter) {
	if len(h.Redirects) == 0 {
		return
	}
	isFirstUse := len(w.checked) == 0
	name := samplePathReplacer.Replace(h.Names[0])
	kind := ""
	if w.destinations[name] {
		kind = name
	}
	if !w.checked.isFirstUse(kind) {
		return
	}
	loopFound := false
	for k := range h.Redirects {
		d, at := &h.Redirects[k], fmt.Sprintf("%s.redirects[%d]", at, k)
		if isFirstUse {
			d.warn(at, r)
		}
		start := Request{
			Method: http.MethodGet, Scheme: cmp.Or(d.Scheme, "https"), Host: name, Target: samplePathReplacer.Replace(cmp.Or(d.Path, "/")),
		}
		if loopFound || !w.compiled.redirects[k].match(start.Target, &start, nil) {
			continue
		}
		if chain := w.compiled.followRedirects(start); len(chain) > browserRedirectsMax {
			r.add(at, "leads to a redirect loop: %s ...", strings.Join(chain[:3], " to "))
			loopFound = true
		}
	}
}

func (r *Redirect) warn(at string, report reporter) {
	warnPath(at+".path", r.Path, report)
	warnForeignPlaceholder(at+".to", r.To, report)
}

// status returns the redirect's status. By default, browsers may keep it only if it is the same for every visit.
func (r *Redirect) status() int {
	switch w := &r.When; {
	case r.Status != 0:
		return r.Status
	case r.dependsOnVisitor(), w.Headers != nil, w.Not.Headers != nil:
		return http.StatusTemporaryRedirect
	}
	return redirectStatusDefault
}

// dependsOnVisitor reports whether the conditions depend on the individual visitor.
func (c *Conditions) dependsOnVisitor() bool {
	return len(c.Cookies)+len(c.Clients)+len(c.Countries) > 0 || c.Percent != nil ||
		slices.ContainsFunc(c.Headers, func(h string) bool { return strings.HasPrefix(strings.ToLower(h), "accept-language") })
}

// followRedirects returns the targets that a browser would request from the same host.
func (r *Route) followRedirects(q Request) (chain []string) {
	for len(chain) <= browserRedirectsMax && strings.HasPrefix(q.Target, "/") && len(q.Target) < queryBytesMax {
		chain = append(chain, q.Target)
		location, _, _ := r.Redirect(&q)
		for _, scheme := range []string{"http", "https"} {
			if rest, ok := strings.CutPrefix(location, scheme+"://"+q.Host); ok {
				q.Scheme, location = scheme, rest
			}
		}
		q.Target, _, _ = strings.Cut(location, "#")
	}
	return chain
}
