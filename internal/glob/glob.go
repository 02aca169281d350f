// Package glob matches text against patterns whose only wildcard is "*".
package glob

import "strings"

// Match reports whether name matches pattern, in which "*" stands for any text, including none.
func Match(pattern, name string) bool {
	first, rest, found := strings.Cut(pattern, "*")
	if !found {
		return pattern == name
	}
	name, ok := strings.CutPrefix(name, first)
	for ok {
		var part string
		if part, rest, found = strings.Cut(rest, "*"); !found {
			return strings.HasSuffix(name, part)
		}
		// The first occurrence leaves the most text for the rest of the pattern.
		_, name, ok = strings.Cut(name, part)
	}
	return false
}
