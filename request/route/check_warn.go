package route

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// WarnHosts reports settings that are valid but almost certainly mistakes. Paths are as in
// ValidateHosts.
func WarnHosts(hosts []Host, report func(path, warning string)) {
	r := reporter(report)
	for list := range addressLists(hosts) {
		list.warn(r)
	}
	users := userSets{}
	redirects := perList[*redirectWarnings]{}
	for i := range hosts {
		h, at := &hosts[i], fmt.Sprintf("[%d]", i)
		once(redirects, h.Redirects, newRedirectWarnings).warn(at, h, r)
		warnPolicy(at, &h.Policy, users, r)
		nested := newRouteIndex(h.Routes)
		for k := range h.Routes {
			route, at := &h.Routes[k], fmt.Sprintf("%s.routes[%d]", at, k)
			below := strings.TrimSuffix(route.Path, "/") + "/*"
			if _, ok := nested[below]; !ok {
				warnPath(at+".path", route.Path, r)
			}
			warnPolicy(at, &route.Policy, users, r)
		}
		for k := range h.Rules {
			rule, at := &h.Rules[k], fmt.Sprintf("%s.rules[%d]", at, k)
			warnPolicy(at, &rule.Policy, users, r)
			var checks []patternCheck
			if bypass := rule.Cache.Bypass; (bypass != nil && *bypass) || len(rule.Access.Rates) > 0 {
				checks = append(checks, shallowStarProblem)
			}
			rule.When.reportPatterns(at, checks, r)
			warnOverridden(at, h.Rules, k, r)
		}
	}
}

func warnPath(at, pattern string, r reporter) {
	if problem := foreignSyntaxProblem(pattern); problem != "" {
		r.add(at, "%s", problem)
	} else if looksLikeFolder(pattern) {
		r.add(at, "%q matches only this exact path: write %q to include the paths below it", pattern, pattern+"*")
	}
}

func warnPolicy(at string, p *Policy, users userSets, r reporter) {
	if own, err := loadCredentials(&p.Access, users, new(fileFaults)); err != nil && !errors.Is(err, fs.ErrNotExist) { // config reports missing files
		r.add(at+".access", "%v", err)
	} else if own.Passwords != nil {
		for _, warning := range own.Passwords.Warnings() {
			r.add(at+".access.users_file", "%v", warning)
		}
	}
	if share, bypass := p.Events.Share, p.Cache.Bypass; share != nil && *share && bypass != nil && *bypass {
		r.add(at+".events.share", "has no effect with cache.bypass: remove the bypass; event streams are never cached")
	}
	p.Fallback.warnLargePage(at+".fallback", r)
	p.Rewrite.warn(at+".rewrite", r)
	p.Fallback.Rewrite.warn(at+".fallback.rewrite", r)
	warnPlaceholders(at+".request", p.Request, false, r)
	warnPlaceholders(at+".response", p.Response, true, r)
	for _, list := range []struct {
		key   string
		names []string
	}{
		{".cache.targets", p.Cache.Targets},
		{".cache.vary", slices.Sorted(maps.Keys(p.Cache.Vary))},
	} {
		for _, name := range list.names {
			if strings.Contains(name, "*") {
				r.add(at+list.key, headerWildcardProblem, name)
			}
		}
	}
}

// placeholderPattern matches a name in braces, and common nginx variables.
var placeholderPattern = regexp.MustCompile(
	`\{[A-Za-z_]\w*(\.[\w-]+)?\}|\$(remote_addr|host|scheme|request_uri|http_[a-z0-9_]+)\b`)

// warnPlaceholders reports text that looks like a placeholder but is sent literally.
func warnPlaceholders(at string, f Fields, response bool, r reporter) {
	for _, rules := range []struct {
		key    string
		values map[string]string
	}{{".set.", f.Set}, {".add.", f.Add}, {".default.", f.Default}} {
		for _, name := range slices.Sorted(maps.Keys(rules.values)) {
			for _, found := range slices.Compact(placeholderPattern.FindAllString(rules.values[name], -1)) {
				if _, _, _, known := cutPlaceholder(found, response); !known {
					r.add(at+rules.key+name, "%s is not a known placeholder and is sent literally", found)
				}
			}
		}
	}
}
