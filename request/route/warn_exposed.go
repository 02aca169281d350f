package route

// warn_exposed.go reports restricted content that is also served under an open path of the same host,
// because of the restricted path's rewrite or because origins overlap. The guard cannot refuse the open
// path: with a password and strip_prefix on /preview/*, that path is the public site itself. The file
// also reports the opposite case, a configured path that the guard refuses.

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// mount describes how a host, route or rule maps request paths to an origin's content.
type mount struct{ prefix, location string }

// exposureCheck finds the open paths of one host.
type exposureCheck struct {
	table   *Table
	cfg     *Host
	layouts map[string]*Layout
	mounts  []mount
}

var wildcardRun = regexp.MustCompile(`\*+`)

// warnExposed tries one sample path for each pattern, and the home page.
func (w *accessWarnings) warnExposed(h *Host, layouts map[string]*Layout) {
	e := exposureCheck{cfg: h, layouts: layouts}
	if !e.load() {
		return
	}
	refused := map[string]bool{}
	check := func(at, pattern string) {
		sample := "/" + strings.TrimPrefix(wildcardRun.ReplaceAllString(pattern, "example"), "/")
		if open := e.unrestrictedAlias(sample, strings.Contains(pattern, "*")); open != "" {
			w.add(at, "%s is restricted, but %s serves the same content publicly: restrict that path too, or confirm with public: true on its route", sample, open)
		}
		if _, err := e.route(sample); errors.Is(err, ErrAmbiguous) && isNormal(sample) && !refused[sample] {
			refused[sample] = true
			w.add(at, "%s gets 400, because its content is restricted under another path: give it a route with its own access, or narrow that restriction", sample)
		}
	}
	check(w.host.at, "/")
	for k := range h.Routes {
		check(fmt.Sprintf("%s.routes[%d].path", w.host.at, k), h.Routes[k].Path)
	}
	for k := range h.Rules {
		for n, pattern := range h.Rules[k].When.Path {
			check(fmt.Sprintf("%s.rules[%d].when.path[%d]", w.host.at, k, n), pattern)
		}
	}
}

// load compiles the host, and reports false if no restricted content can have a second path.
func (e *exposureCheck) load() bool {
	h, derives := e.cfg, false
	restricts := slices.ContainsFunc(h.Rules, func(r Rule) bool { return r.Respond != nil })
	for p := range h.Policies {
		restricts = restricts || p != &h.Policy && (p.Access.addsCredentials() || p.Access.Allow != nil)
		derives = derives || p.Rewrite != nil
		w := cmp.Or(compileRewrite(cmp.Or(p.Rewrite, h.Rewrite)), &rewriter{})
		if l := e.layouts[cmp.Or(p.Origin, h.Origin)]; l != nil && w.to == nil {
			derives = derives || l.Index != "" || len(l.Try) > 0
			if m := (mount{w.stripPrefix, l.Root + w.addPrefix}); !slices.Contains(e.mounts, m) {
				e.mounts = append(e.mounts, m)
			}
		}
	}
	if !restricts || !derives && len(e.mounts) < 2 {
		return false
	}
	var err error
	if e.table, err = NewTable([]Host{*h}); err != nil { // an unreadable file is reported elsewhere
		return false
	}
	e.table.SetLayouts(e.layouts)
	return true
}

// route returns the route, with its rules applied, for an anonymous GET of path.
func (e *exposureCheck) route(path string) (*Route, error) {
	host := strings.ToLower(strings.Replace(e.cfg.Names[0], "*", "example", 1))
	r, err := e.table.Match(host, path)
	if err != nil {
		return nil, err
	}
	return r.Apply(&Request{Method: http.MethodGet, Scheme: "https", Host: host, Target: path})
}

// resolve returns the route and the location of a path's content, or nil if no origin serves it.
func (e *exposureCheck) resolve(path string) (*Route, string) {
	r, err := e.route(path)
	if err != nil || r.Respond != nil || e.layouts[r.Origin] == nil || !r.Allows(http.MethodGet) {
		return nil, ""
	}
	served, _, _ := strings.Cut(r.Target(path), "?")
	return r, e.layouts[r.Origin].Root + served
}

func (r *Route) isUnrestricted() bool {
	return !r.Credentials.Required() && (r.Access == nil || r.Access.Allow == nil)
}

// unrestrictedAlias returns an open path that serves the same content as the restricted path, or "". It
// skips a wildcard pattern that is rewritten to a single path, such as an application's index.html.
func (e *exposureCheck) unrestrictedAlias(path string, wildcard bool) string {
	r, location := e.resolve(path)
	if r == nil || r.isUnrestricted() || wildcard && r.rewrite != nil && r.rewrite.hasFixedPath() {
		return ""
	}
	for _, m := range e.mounts {
		rest, ok := strings.CutPrefix(location, m.location)
		if !ok || !strings.HasPrefix(rest, "/") {
			continue
		}
		// An open route with an audience has public: true.
		if other, at := e.resolve(m.prefix + rest); at == location && other.isUnrestricted() && other.accessRoute == nil {
			return m.prefix + rest
		}
	}
	return ""
}
