package route

// guard_exact_paths.go closes the paths below a restricted exact path. In nginx, "location /admin" is a prefix, so whoever
// puts a password on /admin may mean /admin/users too. edge cannot know, so it neither serves that path nor asks for
// the password, until the configuration says who may use it.

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// errBelowRestriction is the ErrAmbiguous of a path below a restricted exact path.
var errBelowRestriction = fmt.Errorf("%w: it is below a restricted path whose pattern does not end in /*", ErrAmbiguous)

// closedFolder holds the paths below one pattern of a rule.
type closedFolder struct {
	pattern string     // as configured
	below   conditions // for folded paths
	// isExcluded is set for a pattern under not, in a rule that lifts a restriction everywhere else.
	isExcluded bool
}

// mayMeanFolder reports whether a pattern matches no path below it, and has no final slash. A restriction on
// "/admin/" or "/" is checked when the configuration is loaded (check_left_open.go).
func mayMeanFolder(pattern string) bool {
	return strings.HasPrefix(pattern, "/") && !strings.HasSuffix(pattern, "/") && !strings.HasSuffix(pattern, "*")
}

// closesPathsBelow reports whether a route restricts an exact path.
func (p *Path) closesPathsBelow() bool { return mayMeanFolder(p.Path) && p.Access.limitsClients() }

// statesAccess reports whether a route says who may use its paths. A route without any settings does, because it has no
// other purpose. A route that only sets a TTL does not: its author may expect it to inherit from an exact path.
func (p *Path) statesAccess() bool {
	return p.Access.definesAllowedClients() || reflect.ValueOf(&p.Policy).Elem().IsZero()
}

// closesPathsBelow reports whether a route or rule of the host restricts an exact path.
func (h *Host) closesPathsBelow() bool {
	return slices.ContainsFunc(h.Routes, func(p Path) bool { return p.closesPathsBelow() }) ||
		slices.ContainsFunc(h.Rules, func(r Rule) bool { return r.closedFolders() != nil })
}

// closedFolders returns the folders that a rule closes. A page that is gone closes none, and neither does a list of
// methods.
func (r *Rule) closedFolders() []closedFolder {
	var folders []closedFolder
	add := func(patterns []string, isExcluded bool) {
		for _, pattern := range patterns {
			if mayMeanFolder(pattern) {
				folders = append(folders, closedFolder{pattern, foldPathsBelow(pattern), isExcluded})
			}
		}
	}
	if r.Access.limitsClients() || r.hidesPaths() {
		add(r.When.Path, false)
	}
	if r.Access.opens() {
		add(r.When.Not.Path, true)
	}
	return folders
}

// foldPathsBelow compiles a pattern for itself and the paths below it.
func foldPathsBelow(pattern string) conditions {
	folded := foldPatterns([]string{pattern})
	folded.paths[0].IncludeSubpaths()
	return folded
}

// bypassesExactPath reports whether path is below an exact path whose restriction the request would bypass. The
// arguments are those of bypassesRestriction, for one folded form.
func (in *accessCheck) bypassesExactPath(path, folded string, route *Route, rules ruleSet, s *checkScope) bool {
	scope := *s
	scope.anyMethod = true // the methods of a form say nothing about the pages below it
	return in.bypassesExactRoute(path, folded, route, rules, &scope) ||
		in.bypassesExactRule(path, folded, route, rules, &scope)
}

func (in *accessCheck) bypassesExactRoute(path, folded string, route *Route, rules ruleSet, s *checkScope) bool {
	list := in.host.list
	for end := min(len(folded)-1, list.longestClosingLen); end > 0; end-- {
		if folded[end] != '/' {
			continue
		}
		for _, e := range list.byFoldedPattern[folded[:end]] {
			isClosed := e.config.closesPathsBelow() && !in.isStatedBelow(e.pattern, path, route)
			if isClosed && in.bypassesRoute(in.host.route(e), rules, s) {
				return true
			}
		}
	}
	return false
}

func (in *accessCheck) bypassesExactRule(path, folded string, route *Route, rules ruleSet, s *checkScope) bool {
	for i := range in.rules {
		r := &in.rules[i]
		if rules.active&r.maskBit == 0 {
			continue
		}
		for k := range r.closedFolders {
			folder := &r.closedFolders[k]
			if !folder.below.matchesFolded(folded) || in.isStatedBelow(folder.pattern, path, route) {
				continue
			}
			meant := rules // what applies if the pattern stands for its folder
			switch {
			case folder.isExcluded:
				meant.matchAllForms &^= r.maskBit
			case r.excluded.hasPath(path, nil) && r.foldedExcluded.surelyMatches(folded):
				continue
			default:
				meant.matchAllForms |= r.maskBit
			}
			if in.bypassesRoute(route, meant, s) {
				return true
			}
		}
	}
	return false
}

// isStatedBelow reports whether a route or rule says who may use path, with a pattern that begins with the exact
// pattern and a slash. route is the route of path.
func (in *accessCheck) isStatedBelow(exact, path string, route *Route) bool {
	if stating := route.entry.statingEntry; stating != nil && isBelow(stating.pattern, exact) {
		return true
	}
	for i := range in.host.config.Rules {
		configured, compiled := &in.host.config.Rules[i], &in.host.rules.list[i]
		if !configured.Access.definesAllowedClients() {
			continue
		}
		if compiled.required.matchesBelow(configured.When.Path, exact, path) && compiled.matches(path, &in.request) {
			return true
		}
	}
	return false
}

// matchesBelow reports whether path matches one of c's patterns that is below exact. patterns has their text.
func (c *conditions) matchesBelow(patterns []string, exact, path string) bool {
	compiled := c.paths
	for _, pattern := range patterns {
		if !strings.HasPrefix(pattern, "/") {
			continue // it is among the segments
		}
		if isBelow(pattern, exact) && compiled[0].Match(path, nil) {
			return true
		}
		compiled = compiled[1:]
	}
	return false
}

func isBelow(pattern, folder string) bool {
	rest, ok := strings.CutPrefix(pattern, folder)
	return ok && strings.HasPrefix(rest, "/")
}
