package route

// check_other_paths.go finds restricted content that is also served under an open path of the same host,
// because of the restricted path's rewrite or because origins overlap. The guard cannot refuse the open
// path: with a password and strip_prefix on /preview/*, that path is the public site itself. So the operator must
// decide. The file also reports the opposite case, a configured path that the guard refuses.

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"edgecdn/request/pattern"
)

// mount describes how a host, route or rule maps request paths to an origin's content.
type mount struct{ prefix, location string }

// exposureCheck finds the open paths of one host.
type exposureCheck struct {
	table   *Table
	cfg     *Host
	layouts map[string]*Layout
	mounts  []mount

	refuse, warn reporter
	warned       map[string]bool // paths and origins
}

// sampleName stands for the wildcards of a pattern.
const sampleName = "example"

var wildcardRun = regexp.MustCompile(`\*+`)

// checkOtherPaths tries one sample path for each pattern, the home page and an unknown page.
func checkOtherPaths(at string, h *Host, common func() *shared, layouts map[string]*Layout, refuse, warn reporter) {
	e := exposureCheck{cfg: h, layouts: layouts, refuse: refuse, warn: warn, warned: map[string]bool{}}
	if !e.load(common) {
		return
	}
	e.checkPattern(at, "/")
	e.warnSkippedPage(at, "/"+sampleName)
	for k := range h.Routes {
		e.checkPattern(fmt.Sprintf("%s.routes[%d].path", at, k), h.Routes[k].Path)
	}
	for k := range h.Rules {
		for n, pattern := range h.Rules[k].When.Path {
			e.checkPattern(fmt.Sprintf("%s.rules[%d].when.path[%d]", at, k, n), pattern)
		}
	}
}

func (e *exposureCheck) checkPattern(at, text string) {
	sample := "/" + strings.TrimPrefix(wildcardRun.ReplaceAllString(text, sampleName), "/")
	if open := e.unrestrictedAlias(sample, strings.Contains(text, "*")); open != "" {
		route := open
		if folder, _, ok := strings.Cut(open, sampleName); ok && strings.Contains(text, "*") {
			route = folder[:strings.LastIndexByte(folder, '/')] + "/*"
		}
		e.refuse.add(at, "%s is restricted, but %s serves the same content publicly: restrict that path too, "+
			"or confirm it with the route {path: %s, access: {public: true}}", sample, open, route)
	}
	if _, err := e.route(sample); errors.Is(err, ErrAmbiguous) && pattern.IsNormal(sample) && !e.warned[sample] {
		e.warned[sample] = true
		text := "%s gets 400, because its content is restricted under another path: " +
			"give it a route with its own access, or narrow that restriction"
		if errors.Is(err, errBelowRestriction) {
			// A public rule for /admin/* would also lift the password of /admin itself.
			text = "%s gets 400, because it is below a restricted exact path: " +
				"end that path's pattern with /*, or open the paths below it by a route with access: {public: true}"
		}
		e.warn.add(at, text, sample)
	}
	if strings.HasSuffix(text, "/*") {
		e.warnSkippedPage(at, sample)
	}
}

// warnSkippedPage warns, once for each origin, if a restriction keeps a path from a try entry such as /index.php.
// Whether a published site has such a page is not in the configuration.
func (e *exposureCheck) warnSkippedPage(at, path string) {
	r, err := e.route(path)
	if err != nil || !r.NoFixedTry {
		return
	}
	for _, origin := range append([]string{r.Origin}, r.Fallbacks...) {
		l := e.layouts[origin]
		if l == nil || origin == Published || e.warned[origin] {
			continue
		}
		if fixed := slices.DeleteFunc(slices.Clone(l.Try), IsDerivedTry); len(fixed) > 0 {
			e.warned[origin] = true
			e.warn.add(at, "paths such as %s get 404 instead of %s from origins.%s.try, "+
				"because that page is restricted: to block only direct requests for it, use a rule with respond",
				path, strings.Join(fixed, " or "), origin)
		}
	}
}

// load compiles the host, and reports false if no restricted content can have a second path, and no restriction closes
// the paths below it.
func (e *exposureCheck) load(common func() *shared) bool {
	h, derives := e.cfg, false
	restricts := slices.ContainsFunc(h.Rules, func(r Rule) bool { return r.Respond != nil })
	for p := range h.Policies {
		restricts = restricts || p != &h.Policy && p.Access.definesAllowedClients()
		derives = derives || p.Rewrite != nil
		w := cmp.Or(compileRewrite(cmp.Or(p.Rewrite, h.Rewrite)), &rewriter{})
		if l := e.layouts[cmp.Or(p.Origin, h.Origin)]; l != nil && w.to == nil {
			derives = derives || l.Index != "" || len(l.Try) > 0
			if m := (mount{w.stripPrefix, l.Root + w.addPrefix}); !slices.Contains(e.mounts, m) {
				e.mounts = append(e.mounts, m)
			}
		}
	}
	if !restricts || (!derives && len(e.mounts) < 2 && !h.closesPathsBelow()) {
		return false
	}
	e.table = emptyTable()
	if err := e.table.add(h, 0, common()); err != nil { // an unreadable file is reported elsewhere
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
	return !r.Credentials.Required() && (r.Access == nil || r.Access.Allow == nil || r.Access.Allow.hasAllOfIPv4())
}

// deniesEverybody reports whether r's deny lists have both 0.0.0.0/0 and ::/0.
func (r *Route) deniesEverybody() bool {
	return r.Access != nil &&
		r.Access.denials.anyList(Addresses.hasAllOfIPv4) && r.Access.denials.anyList(Addresses.hasAllOfIPv6)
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
		other, at := e.resolve(m.prefix + rest)
		if at == location && other.isUnrestricted() && !other.deniesEverybody() && !e.isDeclaredPublic(other) {
			return m.prefix + rest
		}
	}
	return ""
}

// isDeclaredPublic reports whether a route or rule says that the unrestricted r is meant to be open.
func (e *exposureCheck) isDeclaredPublic(r *Route) bool {
	for k := range e.cfg.Rules {
		if r.MatchedRules&(1<<k) != 0 && e.cfg.Rules[k].Access.Public {
			return true
		}
	}
	return r.entry.accessEntry != nil
}
