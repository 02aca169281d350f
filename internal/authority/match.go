package authority

import (
	"net"
	"slices"
	"strings"
)

// MatchesAny reports whether a canonical host, on any port, matches one of the names or wildcards.
func MatchesAny(patterns []string, host string) bool {
	name := host
	if !strings.Contains(host, ":") {
		return matchesAnyName(patterns, host) // a live tail asks on the hit path, and the error below allocates
	}
	if bare, _, err := net.SplitHostPort(host); err == nil {
		name = bare
		if strings.Contains(bare, ":") {
			name = "[" + bare + "]"
		}
	}
	return matchesAnyName(patterns, name)
}

func matchesAnyName(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		if suffix, ok := strings.CutPrefix(pattern, "*"); ok { // "*.example.com": ".example.com"
			return len(name) > len(suffix) && strings.HasSuffix(name, suffix)
		}
		return name == pattern
	})
}
