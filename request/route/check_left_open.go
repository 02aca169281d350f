package route

// check_left_open.go refuses restrictions that would leave open what their author meant to protect. Each message names a
// spelling that works.

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
)

// CheckRestrictions calls refuse for each restriction of valid hosts that protects less than it seems to, and warn for
// each that closes more. Paths are as in ValidateHosts.
func CheckRestrictions(hosts []Host, layouts map[string]*Layout, refuse, warn func(path, text string)) {
	common := sync.OnceValue(func() *shared { return newShared(hosts) })
	for i := range hosts {
		h, at := &hosts[i], fmt.Sprintf("[%d]", i)
		checkPolicy(at, &h.Policy, refuse)
		nested := newRouteIndex(h.Routes)
		for k := range h.Routes {
			h.checkRoute(fmt.Sprintf("%s.routes[%d]", at, k), &h.Routes[k], nested, refuse)
		}
		for k := range h.Rules {
			h.checkRule(fmt.Sprintf("%s.rules[%d]", at, k), &h.Rules[k], h.Rules[:k], refuse)
			if rule := &h.Rules[k]; slices.Equal(rule.When.Path, []string{"/"}) {
				h.checkHomePage(fmt.Sprintf("%s.rules[%d].when.path[0]", at, k), &rule.Access, nested, refuse)
			}
		}
		checkOtherPaths(at, h, common, layouts, refuse, warn)
	}
}

func (h *Host) checkRoute(at string, route *Path, nested routeIndex, refuse reporter) {
	checkPolicy(at, &route.Policy, refuse)
	if route.Path == "/" {
		h.checkHomePage(at+".path", &route.Access, nested, refuse)
	}
	if !route.Access.limitsClients() && !h.routeMayRemoveMethods(route, nested) {
		return
	}
	below := route.Path + "*"
	i, namesPathsBelow := nested[below]
	problem := foreignSyntaxProblem(route.Path)
	switch {
	case problem != "":
		refuse.add(at+".path", "%s", problem)
	case !looksLikeFolder(route.Path):
	case namesPathsBelow:
		if route.Access.limitsClients() && !h.Routes[i].statesAccess() {
			refuse.add(at+".path", unstatedAccessProblem, route.Path, below)
		}
	case hasExtension(strings.TrimSuffix(route.Path, "/")):
		refuse.add(at+".path", belowFileNameProblem, route.Path, below)
	default:
		refuse.add(at+".path", "%q matches only this exact path: write %q to include the paths below it, "+
			"or add the route {path: %s} to leave them open", route.Path, below, below)
	}
}

const unstatedAccessProblem = "%q matches only this exact path, so the route %s does not inherit its access: " +
	"repeat the access on that route, or add access: {public: true} there to leave its paths open"

// checkHomePage refuses a restriction on "/", unless the route "/*" says who may use the other paths. In nginx, "/" is
// the whole site.
func (h *Host) checkHomePage(at string, a *Access, nested routeIndex, refuse reporter) {
	i, hasRoute := nested["/*"]
	switch {
	case !a.limitsClients():
	case !hasRoute:
		refuse.add(at, `"/" matches only the home page: write "/*" to include all paths, `+
			"or add the route {path: /*} to leave the others open")
	case !h.Routes[i].statesAccess():
		refuse.add(at, unstatedAccessProblem, "/", "/*")
	}
}

// routeMayRemoveMethods reports whether a route may refuse a method that the host or an enclosing route allows. One
// that only adds POST for a form refuses nothing.
func (h *Host) routeMayRemoveMethods(route *Path, nested routeIndex) bool {
	if route.Methods == nil {
		return false
	}
	lacksMethodOf := func(i int) bool { return lacksMethod(route.Methods, h.Routes[i].Methods) }
	return h.Methods == nil || lacksMethod(route.Methods, h.Methods) ||
		slices.ContainsFunc(nested.enclosingChain(route.Path), lacksMethodOf)
}

// ruleMayRemoveMethods reports whether a rule may refuse a method that the host, a route or an earlier rule allows for
// its paths. Only a rule with a path that looks like a folder is examined.
func (h *Host) ruleMayRemoveMethods(rule *Rule, earlier []Rule) bool {
	if rule.Methods == nil || !slices.ContainsFunc(rule.When.Path, looksLikeFolder) {
		return false
	}
	if h.Methods == nil || lacksMethod(rule.Methods, h.Methods) {
		return true
	}
	for i := range h.Routes {
		if lacksMethod(rule.Methods, h.Routes[i].Methods) && rule.When.mayOverlap(h.Routes[i].Path) {
			return true
		}
	}
	for i := range earlier {
		paths := earlier[i].When.Path
		if lacksMethod(rule.Methods, earlier[i].Methods) &&
			(len(paths) == 0 || slices.ContainsFunc(paths, rule.When.mayOverlap)) {
			return true
		}
	}
	return false
}

// lacksMethod reports whether one of the methods is not in list.
func lacksMethod(list, methods []string) bool {
	return slices.ContainsFunc(methods, func(method string) bool { return !listsMethod(list, method) })
}

// mayOverlap reports whether a pattern may match a path at or below one of w's. It compares only their beginnings.
func (w *When) mayOverlap(pattern string) bool {
	theirs := fixedBeginning(pattern)
	return slices.ContainsFunc(w.Path, func(own string) bool {
		ours := fixedBeginning(own)
		return strings.HasPrefix(ours, theirs) || strings.HasPrefix(theirs, ours)
	})
}

// fixedBeginning returns the text before a pattern's first wildcard, or "" if it matches anywhere in a path.
func fixedBeginning(pattern string) string {
	if !strings.HasPrefix(pattern, "/") {
		return ""
	}
	if end := strings.IndexAny(pattern, "*#"); end >= 0 {
		return pattern[:end]
	}
	return pattern
}

func (h *Host) checkRule(at string, rule *Rule, earlier []Rule, refuse reporter) {
	checkPolicy(at, &rule.Policy, refuse)
	checks := []patternCheck{shallowStarProblem, finalSlashProblem}
	switch {
	case rule.Access.limitsClients(), rule.hidesPaths(), h.ruleMayRemoveMethods(rule, earlier):
		rule.When.reportPatterns(at, checks, refuse)
	case rule.restricts(): // pages that are gone, and forms, often end in a slash
		rule.When.reportPatterns(at, []patternCheck{shallowStarProblem}, refuse)
	}
	addsMethod := lacksMethod(h.Methods, rule.Methods)
	if excluded := rule.When.Not.Path; rule.Access.opens() || addsMethod {
		reportPatterns(at+".when.not.path", excluded, excluded, checks, refuse)
	}
}

// checkPolicy refuses a deny list that has only 0.0.0.0 or ::, which were meant as everybody, and a wildcard in the
// headers of the key, which would keep no clients apart.
func checkPolicy(at string, p *Policy, refuse reporter) {
	deny := p.Access.Deny
	if len(deny) > 0 && !slices.ContainsFunc(deny, func(text string) bool { return !isUnspecified(text) }) {
		refuse.add(at+".access.deny[0]", unspecifiedProblem, deny[0])
	}
	for _, name := range p.Cache.Key.Headers {
		if strings.Contains(name, "*") {
			refuse.add(at+".cache.key.headers", headerWildcardProblem, name)
		}
	}
}

const headerWildcardProblem = "%q matches no header: wildcards are not supported here, so list each header"

const unspecifiedProblem = "%q is a single address that no client has: " +
	`write 0.0.0.0/0 and "::/0" to match all clients`

func isUnspecified(text string) bool {
	address, err := netip.ParseAddr(text)
	return err == nil && address.IsUnspecified()
}

// limitsClients reports whether a refuses some clients, other than by a rate limit.
func (a *Access) limitsClients() bool {
	return a.addsCredentials() || (a.Allow != nil && !a.allowsEverybody()) || len(a.Deny) > 0
}

// opens reports whether a lifts a restriction. In such a rule, the paths under not are the restricted ones.
func (a *Access) opens() bool {
	return a.Public || a.allowsEverybody() || (a.Deny != nil && len(a.Deny) == 0)
}

func (a *Access) allowsEverybody() bool { return slices.Contains(a.Allow, "0.0.0.0/0") }

func (r *Rule) restricts() bool {
	blocks := r.Respond != nil && r.Respond.Status >= http.StatusBadRequest
	return r.Access.limitsClients() || r.Methods != nil || blocks
}

// hidesPaths reports whether a rule responds with 401, 403 or 404. A 410 is one deleted page.
func (r *Rule) hidesPaths() bool {
	hiding := []int{http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound}
	return r.Respond != nil && slices.Contains(hiding, r.Respond.Status)
}
