package gate

// target.go parses the forms of the request target (RFC 9112 3.2). It refuses ambiguous targets,
// because a cache and an origin could interpret them differently.

import "strings"

// problem is the reason why a request is refused, or "" if it is not.
type problem string

const (
	problemHost         problem = "missing or invalid host"
	problemTarget       problem = "invalid request target"
	problemHostMismatch problem = "the request has two different hosts"
	problemScheme       problem = "the target's scheme does not match the connection"
)

// parseTarget splits a raw request target into its authority ("" for origin form) and its origin form.
// It does not normalise the path or query. The caller has already refused CONNECT.
func parseTarget(method, raw, scheme string) (authority, target string, p problem) {
	if raw == "" || !validTargetBytes(raw) {
		return "", "", problemTarget
	}
	switch {
	case raw[0] == '/':
		return "", raw, ""
	case raw == "*":
		if method != "OPTIONS" {
			return "", "", problemTarget
		}
		return "", raw, ""
	}
	rest, ok := cutScheme(raw, "http")
	targetScheme := "http"
	if !ok {
		rest, ok = cutScheme(raw, "https")
		targetScheme = "https"
	}
	if !ok {
		return "", "", problemTarget
	}
	if targetScheme != scheme {
		return "", "", problemScheme
	}
	end := strings.IndexAny(rest, "/?")
	switch {
	case end < 0:
		authority, target = rest, "/"
		if method == "OPTIONS" {
			target = "*" // RFC 9112 3.2.4
		}
	case rest[end] == '?':
		authority, target = rest[:end], "/"+rest[end:]
	default:
		authority, target = rest[:end], rest[end:]
	}
	if authority == "" {
		return "", "", problemTarget
	}
	return authority, target, ""
}

// cutScheme removes the prefix "scheme://", ignoring case (RFC 3986 3.1).
func cutScheme(raw, scheme string) (string, bool) {
	n := len(scheme)
	if len(raw) < n+3 || raw[n:n+3] != "://" || !strings.EqualFold(raw[:n], scheme) {
		return raw, false
	}
	return raw[n+3:], true
}

// validTargetBytes reports whether raw is free of control characters, spaces, fragments and non-ASCII
// bytes (RFC 3986 2). Different servers would escape those differently.
func validTargetBytes(raw string) bool {
	for i := range len(raw) {
		if c := raw[i]; c <= ' ' || c >= 0x7f || c == '#' {
			return false
		}
	}
	return true
}
