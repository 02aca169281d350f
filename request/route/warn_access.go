package route

// warn_access.go reports settings that implicitly remove a restriction.

import (
	"fmt"
	"slices"
	"strings"
)

// WarnAccess reports routes and rules that lose a restriction. Paths are as in ValidateHosts. line
// returns the line number of such a path in the configuration file.
func WarnAccess(hosts []Host, layouts map[string]*Layout, line func(path string) int, report func(path, warning string)) {
	for i := range hosts {
		h := &hosts[i]
		w := accessWarnings{host: namedPolicy{&h.Policy, fmt.Sprintf("[%d]", i), "the host"}, lineOf: line, reporter: report}
		nested := newRouteIndex(h.Routes)
		for k := range h.Routes {
			var chain []namedPolicy
			for _, n := range nested.enclosingChain(h.Routes[k].Path) {
				chain = append(chain, namedPolicy{&h.Routes[n].Policy, fmt.Sprintf("%s.routes[%d]", w.host.at, n), h.Routes[n].Path})
			}
			slices.Reverse(chain)
			w.warnNotInherited(chain[0], chain[1:])
			w.warnInsidePublic(chain[0], chain[1:])
			w.warnReplacedDeny(chain[0], append(chain[1:], w.host))
		}
		w.warnExposed(h, layouts)
		isServer := func(origin string) bool { return layouts[origin] != nil && layouts[origin].Server }
		w.warnSharedPages(h, isServer)
		hasServer := slices.ContainsFunc(h.origins(), isServer)
		for k := range h.Rules {
			rule := namedPolicy{&h.Rules[k].Policy, fmt.Sprintf("%s.rules[%d]", w.host.at, k), "this rule"}
			w.warnReplacedDeny(rule, []namedPolicy{w.host})
			if rule.Access.Public && (isServer(rule.Origin) || rule.Origin == "" && hasServer) {
				w.warnPublicExtension(rule.at, h.Rules[k].When.Path)
			}
		}
	}
}

// namedPolicy is a policy with its path in the configuration and a name for messages.
type namedPolicy struct {
	*Policy
	at, name string
}

type accessWarnings struct {
	reporter
	host   namedPolicy
	lineOf func(path string) int
}

// inheritedOnlyFromHost lists the restrictions that a route inherits from its host, but not from an
// enclosing route. value returns nil if the key is unset, and off is true if the value restricts
// nothing.
var inheritedOnlyFromHost = []struct {
	key   string
	value func(*Policy) (value []string, off bool)
}{
	{"access.allow", func(p *Policy) ([]string, bool) { return p.Access.Allow, false }},
	{"access.deny", func(p *Policy) ([]string, bool) { return p.Access.Deny, len(p.Access.Deny) == 0 }},
	{"methods", func(p *Policy) ([]string, bool) { return p.Methods, false }},
	{"cache.bypass", func(p *Policy) ([]string, bool) {
		if p.Cache.Bypass == nil {
			return nil, true
		}
		return []string{fmt.Sprint(*p.Cache.Bypass)}, !*p.Cache.Bypass
	}},
}

// warnNotInherited reports a restriction of an enclosing route that inner does not inherit. Here and in
// the next two methods, enclosing is ordered innermost first.
func (w *accessWarnings) warnNotInherited(inner namedPolicy, enclosing []namedPolicy) {
	for _, setting := range inheritedOnlyFromHost {
		isSet := func(p namedPolicy) bool { value, _ := setting.value(p.Policy); return value != nil }
		i := slices.IndexFunc(enclosing, isSet)
		if i < 0 || isSet(inner) {
			continue
		}
		outer := enclosing[i]
		lost, off := setting.value(outer.Policy)
		if got, _ := setting.value(w.host.Policy); !off && (got == nil || !slices.Equal(got, lost)) {
			w.add(inner.at+".path", "%s does not inherit %s from %s (line %d): set it on this route too",
				inner.name, setting.key, outer.name, w.lineOf(outer.at+"."+setting.key))
		}
	}
}

// warnInsidePublic reports a route that needs the host's credentials although an enclosing route does not.
func (w *accessWarnings) warnInsidePublic(inner namedPolicy, enclosing []namedPolicy) {
	a := &w.host.Access
	users, signed, ask := a.hasUsers(), a.Signed != nil, a.Ask != nil
	for i, p := range append([]namedPolicy{inner}, enclosing...) {
		a = &p.Access
		users, signed, ask = users && !a.hasUsers(), signed && a.Signed == nil, ask && a.Ask == nil
		if !a.Public {
			continue
		}
		if i > 0 && (users || signed || ask) {
			w.add(inner.at+".path", "%s is inside the public %s (line %d), but needs the host's credentials: add public: true to open it, or repeat them on this route",
				inner.name, p.name, w.lineOf(p.at+".access.public"))
		}
		return
	}
}

// warnReplacedDeny reports a deny list that replaces an enclosing one but was probably meant to extend
// it. An empty list is deliberate.
func (w *accessWarnings) warnReplacedDeny(inner namedPolicy, enclosing []namedPolicy) {
	i := slices.IndexFunc(enclosing, func(p namedPolicy) bool { return p.Access.Deny != nil })
	if i < 0 || len(inner.Access.Deny) == 0 {
		return
	}
	own, outer := NewAddresses(inner.Access.Deny), enclosing[i]
	for _, text := range outer.Access.Deny {
		if p, err := parseNetwork(text); err == nil && (!own.Contains(p.Addr()) || !own.Contains(lastAddr(p))) {
			w.add(inner.at+".access.deny", "replaces the list of %s (line %d), so %s is not denied here: repeat those entries",
				outer.name, w.lineOf(outer.at+".access.deny"), text)
			return
		}
	}
}

func (w *accessWarnings) warnPublicExtension(at string, patterns []string) {
	for k, pattern := range patterns {
		if hasExtension(pattern) && (strings.Contains(pattern, "**") || pattern[0] == '*') {
			w.add(fmt.Sprintf("%s.when.path[%d]", at, k), "public: true for %q also opens scripts, because servers run admin.php for admin.php/a%s: name a folder such as /assets/* instead",
				pattern, pattern[strings.LastIndexByte(pattern, '.'):])
			return
		}
	}
}
