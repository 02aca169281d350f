package pattern

import (
	"edgecdn/internal/target"
)

// normalise.go normalises paths for matching. This form only selects a Route. Cache keys use the
// canonical form of the target, which makes fewer changes.
//
// The steps, in order:
//  1. Escapes of unreserved characters are decoded, and other escapes get
//     upper-case digits (RFC 3986 6.2.2.1, 6.2.2.2). A "%" that starts no
//     escape becomes %25. Bytes outside visible ASCII are escaped.
//  2. "%2F", "\" and "%5C" become "/", because some origins treat them as one.
//  3. Runs of "/" are collapsed.
//  4. "." and ".." segments are resolved (RFC 3986 5.2.4), even if they have
//     parameters ("..;x"), which some origins strip first.
//
// Escapes are decoded only once, so %252F is unchanged. These steps apply the most permissive
// interpretation: if origins could disagree on a path's route, its raw and normalised forms match
// different routes and package route refuses the path, with an exception for "%2F".

const upperHex = "0123456789ABCDEF"

// UnescapeAt returns the byte that the percent escape at s[i] encodes, or -1 if there is no escape.
func UnescapeAt(s string, i int) int {
	if c, ok := target.Unescape(s, i); ok {
		return int(c)
	}
	return -1
}

// plainBytes marks the bytes that normalisation never rewrites individually: visible ASCII except "/",
// "%" and "\".
var plainBytes = func() (table [256]bool) {
	for c := '!'; c <= '~'; c++ {
		table[c] = c != '/' && c != '%' && c != '\\'
	}
	return table
}()

// IsNormal reports whether path is already normalised, as most paths are.
func IsNormal(path string) bool {
	if path == "" || path[0] != '/' {
		return false
	}
	for i := 0; i < len(path); i++ {
		for i < len(path)-1 && plainBytes[path[i]] {
			i++
		}
		switch c := path[i]; {
		case c == '/':
			if i+1 < len(path) && (path[i+1] == '/' || path[i+1] == '.' && dotCount(firstSegment(path[i+1:])) > 0) {
				return false
			}
		case c == '%':
			b := UnescapeAt(path, i)
			if b < 0 || target.Unreserved(byte(b)) || b == '/' || b == '\\' ||
				path[i+1] >= 'a' || path[i+2] >= 'a' {
				return false
			}
			i += 2
		case c == '\\' || c <= ' ' || c >= 0x7f:
			return false
		}
	}
	return true
}

// firstSegment returns s up to its first "/".
func firstSegment(s string) string {
	for i := range len(s) {
		if s[i] == '/' {
			return s[:i]
		}
	}
	return s
}

// dotCount returns 1 for the segment ".", 2 for "..", and 0 otherwise. It ignores path parameters.
func dotCount[S string | []byte](s S) int {
	n := 0
	for n < len(s) && s[n] == '.' {
		n++
	}
	if n > 2 || n < len(s) && s[n] != ';' {
		return 0
	}
	return n
}

// AppendNormal appends the normalised form of path, which must begin with "/", to dst. The result is at
// most three times as long as path.
func AppendNormal(dst []byte, path string) []byte {
	base := len(dst)
	start := base // index of the current segment's "/"
	for i := 0; i < len(path); i++ {
		c := path[i]
		if b := UnescapeAt(path, i); b >= 0 {
			i += 2
			if !target.Unreserved(byte(b)) && b != '/' && b != '\\' {
				dst = append(dst, '%', upperHex[b>>4], upperHex[b&15])
				continue
			}
			c = byte(b)
		} else if c == '%' || c <= ' ' || c >= 0x7f {
			dst = append(dst, '%', upperHex[c>>4], upperHex[c&15])
			continue
		}
		if c != '/' && c != '\\' {
			dst = append(dst, c)
			continue
		}
		dst = resolveSegment(dst, base, start)
		start = len(dst)
		dst = append(dst, '/')
	}
	end := len(dst)
	dst = resolveSegment(dst, base, start)
	if len(dst) < end || len(dst) == base {
		dst = append(dst, '/') // "/a/.." is "/", "/a/." is "/a/"
	}
	return dst
}

// resolveSegment resolves the segment that begins with the "/" at dst[start]. It removes an empty or
// "." segment, and removes ".." together with the previous segment.
func resolveSegment(dst []byte, base, start int) []byte {
	if start == len(dst) {
		return dst
	}
	name := dst[start+1:]
	if len(name) == 0 {
		return dst[:start]
	}
	switch dotCount(name) {
	case 1:
		return dst[:start]
	case 2:
		for start > base {
			start--
			if dst[start] == '/' {
				break
			}
		}
		return dst[:start]
	}
	return dst
}
