package route

import (
	"slices"
	"strings"

	"edgecdn/internal/glob"
)

// CookiePatterns selects the cookies in the cache key by pattern, in addition to those listed by exact
// name.
type CookiePatterns struct {
	// Include and Exclude are glob patterns for cookie names. Exclude takes precedence.
	Include, Exclude []string
}

// compileCookies splits the entries of key.cookies into exact names and patterns.
func compileCookies(names []string) (exact []string, patterns CookiePatterns) {
	for _, name := range names {
		if excluded, ok := strings.CutPrefix(name, "!"); ok {
			patterns.Exclude = append(patterns.Exclude, excluded)
		}
	}
	for _, name := range names {
		switch {
		case strings.HasPrefix(name, "!"):
		case strings.Contains(name, "*"):
			patterns.Include = append(patterns.Include, name)
		case !matchesAny(patterns.Exclude, name):
			exact = append(exact, name)
		}
	}
	if len(exact)+len(patterns.Include) == 0 && len(patterns.Exclude) > 0 {
		patterns.Include = []string{"*"} // only exclusions: include all other cookies
	}
	slices.Sort(exact)
	return slices.Compact(exact), patterns
}

func matchesAny(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return glob.Match(pattern, name) })
}

// HasPatterns reports whether there are patterns.
func (p *CookiePatterns) HasPatterns() bool { return len(p.Include) > 0 }

// Match reports whether the cookie of this name is part of the key.
func (p *CookiePatterns) Match(name string) bool {
	return matchesAny(p.Include, name) && !matchesAny(p.Exclude, name)
}

// Removes reports whether the rules remove the header with this lower-case name. Wildcards never match
// reserved headers, so Via and Cache-Status must be named in full.
func (f *Fields) Removes(name string) bool {
	for _, pattern := range f.Remove {
		if name != "" && pattern[0] != name[0] && pattern[0] != '*' {
			continue
		}
		if pattern == name || strings.Contains(pattern, "*") && glob.Match(pattern, name) && !isReserved(name) {
			return true
		}
	}
	return false
}

func isReserved(name string) bool {
	return reservedFields[name] != "" || reservedRequestFields[name] != "" || reservedResponseFields[name] != ""
}
