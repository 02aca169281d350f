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
	Take, Leave []string
}

// compileCookies parts the names of key.cookies: those in full, and patterns.
func compileCookies(names []string) (exact []string, patterns CookiePatterns) {
	for _, name := range names {
		if left, ok := strings.CutPrefix(name, "!"); ok {
			patterns.Leave = append(patterns.Leave, left)
		}
	}
	for _, name := range names {
		switch {
		case strings.HasPrefix(name, "!"):
		case strings.Contains(name, "*"):
			patterns.Take = append(patterns.Take, name)
		case !matchesAny(patterns.Leave, name):
			exact = append(exact, name)
		}
	}
	if len(exact)+len(patterns.Take) == 0 && len(patterns.Leave) > 0 {
		patterns.Take = []string{"*"} // all but those
	}
	slices.Sort(exact)
	return slices.Compact(exact), patterns
}

func matchesAny(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return glob.Match(pattern, name) })
}

// Any reports whether there are patterns.
func (p *CookiePatterns) Any() bool { return len(p.Take) > 0 }

// Match reports whether the cookie of this name is part of the key.
func (p *CookiePatterns) Match(name string) bool {
	return matchesAny(p.Take, name) && !matchesAny(p.Leave, name)
}

// Removes reports whether the rules take out a field, by its name in lower case.
// Patterns pass over what no rule may change, and over Via and Cache-Status, which
// go by their full names alone.
func (f *Fields) Removes(name string) bool {
	for _, pattern := range f.Remove {
		if name != "" && pattern[0] != name[0] && pattern[0] != '*' {
			continue
		}
		if pattern == name || strings.Contains(pattern, "*") && glob.Match(pattern, name) && !fixed(name) {
			return true
		}
	}
	return false
}

func fixed(name string) bool {
	return bothFieldsKept[name] != "" || requestFieldsKept[name] != "" || responseFieldsKept[name] != ""
}
