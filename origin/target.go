package origin

// target.go validates request targets, and builds URLs that make net/http send a target byte for byte.

import (
	"net/url"
	"strings"
)

// checkTarget returns an error unless target is in origin form or "*", and has no spaces or control
// characters.
func checkTarget(target string) error {
	if target != "*" && !strings.HasPrefix(target, "/") {
		return errorf(KindRequest, "target %q must begin with a slash", target)
	}
	for i := range len(target) {
		if target[i] <= ' ' || target[i] == 0x7f {
			return errorf(KindRequest, "target %q contains a space or control character", target)
		}
	}
	return nil
}

// targetURL returns a URL that net/http sends over HTTP/2 as base's path followed by target. If that
// begins with "//" and contains bytes that url.URL would escape, it is prefixed with the host, because
// net/http cannot send it unchanged otherwise.
func targetURL(base *url.URL, host, target string) (*url.URL, error) {
	if err := checkTarget(target); err != nil {
		return nil, err
	}
	u := &url.URL{Scheme: base.Scheme, Host: base.Host}
	if target == "*" {
		u.Opaque = target
		return u, nil
	}
	full := strings.TrimSuffix(base.EscapedPath(), "/") + target
	if !strings.HasPrefix(full, "//") {
		u.Opaque = full
		return u, nil
	}
	// url.URL prepends the scheme to an Opaque that begins with "//", so try Path and RawPath first.
	path, query, hasQuery := strings.Cut(full, "?")
	if unescaped, err := url.PathUnescape(path); err == nil {
		u.Path, u.RawPath, u.RawQuery, u.ForceQuery = unescaped, path, query, hasQuery
		if u.RequestURI() == full {
			return u, nil
		}
	}
	return &url.URL{Scheme: base.Scheme, Host: base.Host, Opaque: "//" + host + full}, nil
}
