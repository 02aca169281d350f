package route

// check_warn_access.go reports restrictions that may not reach as far as their author expects, or further.

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// WarnAccess reports routes and rules whose restrictions may surprise. Paths are as in ValidateHosts. line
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
			w.warnInheritance(chain[0], chain[1:], h.inheritanceOf(&h.Routes[k], nested))
			w.warnInsidePublic(chain[0], chain[1:])
		}
		isServer := func(origin string) bool { return layouts[origin] != nil && layouts[origin].Server }
		hasServer := slices.ContainsFunc(h.origins(), isServer)
		for k := range h.Rules {
			rule := namedPolicy{&h.Rules[k].Policy, fmt.Sprintf("%s.rules[%d]", w.host.at, k), "this rule"}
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

// warnInheritance reports the restrictions of an enclosing route that inner does not inherit.
// Here and in the next method, enclosing is ordered innermost first.
func (w *accessWarnings) warnInheritance(inner namedPolicy, enclosing []namedPolicy, from inheritance) {
	for _, setting := range []struct {
		key       string
		inherited bool
		value     func(*Policy) (value any, isSet bool)
		off       any // the value that restricts nothing
	}{
		{key: "access.allow", inherited: from.allow != nil, value: func(p *Policy) (any, bool) {
			return p.Access.Allow, p.Access.Allow != nil
		}},
		{key: "access.rates", off: []Rate{}, value: func(p *Policy) (any, bool) {
			return p.Access.Rates, p.Access.Rates != nil
		}},
		{key: "methods", inherited: from.methods != nil, value: func(p *Policy) (any, bool) {
			return p.Methods, p.Methods != nil
		}},
		{key: "cache.bypass", inherited: from.bypass != nil, off: new(false), value: func(p *Policy) (any, bool) {
			return p.Cache.Bypass, p.Cache.Bypass != nil
		}},
	} {
		sets := func(p namedPolicy) bool {
			_, isSet := setting.value(p.Policy)
			return isSet
		}
		i := slices.IndexFunc(enclosing, sets)
		if i < 0 || sets(inner) || setting.inherited {
			continue
		}
		outer := enclosing[i]
		ofOuter, _ := setting.value(outer.Policy)
		ofHost, _ := setting.value(w.host.Policy)
		if reflect.DeepEqual(ofOuter, setting.off) || reflect.DeepEqual(ofOuter, ofHost) {
			continue
		}
		w.add(inner.at+".path", "%s does not inherit %s from %s (line %d): set it on this route too",
			inner.name, setting.key, outer.name, w.lineOf(outer.at+"."+setting.key))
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

// warnPublicExtension reports a pattern such as "*.html". For "*.css", edge itself withholds pages; see guard_extensions.go.
func (w *accessWarnings) warnPublicExtension(at string, patterns []string) {
	for k, pattern := range patterns {
		if isExtensionPattern(pattern) && !isFileExtensionPattern(pattern) {
			w.add(fmt.Sprintf("%s.when.path[%d]", at, k), "public: true for %q opens any path that ends so, "+
				"and some applications answer /account%s with the account's page: "+
				"name a folder such as /assets/* instead",
				pattern, pattern[strings.LastIndexByte(pattern, '.'):])
			return
		}
	}
}
