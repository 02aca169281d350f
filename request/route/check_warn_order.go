package route

// check_warn_order.go reports rules in the order of a CDN that takes the first match, and so lists specific paths first.

import (
	"reflect"
	"slices"
	"strings"
)

// warnOverridden reports a setting of rules[k] that a later rule replaces for all of its paths.
func warnOverridden(at string, rules []Rule, k int, r reporter) {
	rule := &rules[k]
	if rule.When.Path == nil || rule.Respond != nil {
		return
	}
	// A rule with respond may end the list before the next one.
	for n := k + 1; n < len(rules) && rules[n].Respond == nil; n++ {
		key := commonSetting(&rule.Policy, &rules[n].Policy)
		if key != "" && rules[n].When.coversFolders(rule.When.Path) {
			r.add(at, "its %s has no effect, because the later rules[%d] replaces it for all its paths: "+
				"put the general rule first", key, n)
			return
		}
	}
}

// commonSetting returns a key that both policies set, and of which only the later applies, or "".
func commonSetting(a, b *Policy) string {
	switch {
	case a.Origin != "" && b.Origin != "":
		return "origin"
	case a.Cache.Freshness != nil && b.Cache.Freshness != nil:
		return "cache.freshness"
	case a.Access.Allow != nil && b.Access.Allow != nil:
		return "access.allow"
	case a.Access.Rates != nil && b.Access.Rates != nil:
		return "access.rates"
	case a.Access.hasUsers() && b.Access.hasUsers():
		return "access.users"
	case a.Methods != nil && b.Methods != nil:
		return "methods"
	}
	return ""
}

// coversFolders reports whether w tests only the path, and has a folder that contains each of the patterns.
func (w *When) coversFolders(patterns []string) bool {
	if !reflect.DeepEqual(*w, When{Path: w.Path}) {
		return false
	}
	for _, pattern := range patterns {
		contains := func(outer string) bool {
			folder, ok := strings.CutSuffix(outer, "/*")
			return ok && (folder == "" || strings.HasPrefix(pattern, folder+"/"))
		}
		if !slices.ContainsFunc(w.Path, contains) {
			return false
		}
	}
	return true
}
