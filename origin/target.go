package origin

// target.go checks the target of a request, and writes it so
// that net/http sends the bytes that were given.

import (
	"net/url"
	"strings"
)

// checkTarget wants the origin form, or "*", and nothing that ends a request line.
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

// targetURL returns a URL that net/http writes as base's path followed by target
// over HTTP/2. A target that begins with "//" and has bytes in it that url.URL
// would escape has the origin's host before it: net/http has no way to write it
// otherwise.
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
	// url.URL writes an Opaque that begins with "//" behind the scheme.
	path, query, hasQuery := strings.Cut(full, "?")
	if unescaped, err := url.PathUnescape(path); err == nil {
		u.Path, u.RawPath, u.RawQuery, u.ForceQuery = unescaped, path, query, hasQuery
		if u.RequestURI() == full {
			return u, nil
		}
	}
	return &url.URL{Scheme: base.Scheme, Host: base.Host, Opaque: "//" + host + full}, nil
}
