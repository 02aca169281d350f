package dictionary

import "strings"

// pattern is a URL path with at most one wildcard, between prefix and suffix.
type pattern struct {
	prefix, suffix string
	wildcard       bool
}

func (p pattern) matches(path string) bool {
	rest, ok := strings.CutPrefix(path, p.prefix)
	return ok && strings.HasSuffix(rest, p.suffix) && (p.wildcard || rest == "") && needsNoEscaping(path)
}

// needsNoEscaping reports whether path needs no escaping as a file name, URL or URL pattern.
func needsNoEscaping(path string) bool {
	return strings.HasPrefix(path, "/") && !strings.Contains(path, "//") &&
		strings.TrimLeft(path, "abcdefghijklmnopqrstuvwxyz/._-~@$"+upperAndDigits) == ""
}

const (
	upperAndDigits = "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
	// shortHashLen is the length of the hashes of Vite, Rollup and esbuild, which may contain "-".
	shortHashLen = 8
)

// hashPattern replaces the hash in the name of a script or style sheet with a wildcard.
func hashPattern(path string) (pattern, bool) {
	stem := trimOneSuffix(path, ".js", ".mjs", ".css")
	if stem == path || !needsNoEscaping(path) {
		return pattern{}, false
	}
	stem = trimOneSuffix(stem, ".min", ".chunk", ".bundle")
	start := len(strings.TrimRight(stem, "0123456789abcdef"))
	if len(stem)-start < shortHashLen {
		start = len(stem) - shortHashLen
		if start < 1 || strings.ContainsAny(stem[start:], "./") || !strings.ContainsAny(stem[start:], upperAndDigits) {
			return pattern{}, false
		}
	}
	return pattern{path[:start], path[len(stem):], true}, stem[start-1] == '-' || stem[start-1] == '.'
}

func trimOneSuffix(s string, suffixes ...string) string {
	for _, suffix := range suffixes {
		if rest, ok := strings.CutSuffix(s, suffix); ok {
			return rest
		}
	}
	return s
}

// parsePattern parses the match member of the Use-As-Dictionary header in the response for path. A
// pattern with any syntax other than a single "*" matches nothing.
func parsePattern(header, path string) (p pattern) {
	for member := range strings.SplitSeq(header, ",") {
		if match, ok := strings.CutPrefix(strings.TrimSpace(member), `match="`); ok {
			if match, _, _ = strings.Cut(match, `"`); !strings.HasPrefix(match, "/") {
				match = directory(path) + match
			}
			p.prefix, p.suffix, p.wildcard = strings.Cut(match, "*")
		}
	}
	return p
}

// directory returns a path up to and including its last slash.
func directory(path string) string { return path[:strings.LastIndexByte(path, '/')+1] }
