package route

import (
	"slices"
	"strings"

	"edgecdn/internal/glob"
)

// CookiePatterns says which cookies are part of the cache key beside those that are
// named in full.
type CookiePatterns struct {
	// Take has patterns of names that count, Leave of those that do not.
	Include, Exclude []string
}

// compileCookies parts the names of key.cookies: those in full, and patterns.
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
		patterns.Include = []string{"*"} // all but those
	}
	slices.Sort(exact)
	return slices.Compact(exact), patterns
}

func matchesAny(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return glob.Match(pattern, name) })
}

// Any reports whether there are patterns.
func (p *CookiePatterns) Any() bool { return len(p.Include) > 0 }

// Match reports whether the cookie of this name is part of the key.
func (p *CookiePatterns) Match(name string) bool {
	return matchesAny(p.Include, name) && !matchesAny(p.Exclude, name)
}

// Removes reports whether the rules take out a field, by its name in lower case.
// Patterns pass over what no rule may change, and over Via and Cache-Status, which
// go by their full names alone.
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
