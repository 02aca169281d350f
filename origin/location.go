package origin

// location.go leads clients that are redirected back to where they came from, and not to
// the address that the origin knows itself by.

import (
	"net/http"
	"net/url"
	"strings"

	"edgecdn/internal/authority"
)

// ownLocation takes the origin's own address out of the Location of a response.
func (up *upstream) rewriteLocation(m *message, header http.Header, fields []Field) {
	changeLocation(header, fields, func(location string) string { return up.relativeLocation(m, location) })
}

// changeLocation changes the Location of a response, which is in either form.
func changeLocation(header http.Header, fields []Field, change func(string) string) {
	for i := range fields {
		if fields[i].Name == "location" {
			fields[i].Value = change(fields[i].Value)
		}
	}
	for i, value := range header["Location"] {
		header["Location"][i] = change(value)
	}
}

// toClient returns a reference without the origin's own address, so that it is one to
// whatever address the client came to. A redirect to what was asked for stays: it is from
// http to https or the like, and would be without end.
func (up *upstream) relativeLocation(m *message, location string) string {
	u, err := url.Parse(location)
	if err != nil || u.Host == "" || u.User != nil || !up.isOwnURL(m, u) {
		return location
	}
	_, rest, _ := strings.Cut(location, "//")
	at := strings.IndexAny(rest, "/?#")
	if at < 0 {
		at = len(rest)
	}
	path := rest[at:]
	if !strings.HasPrefix(path, "/") {
		path = "/" + path
	}
	if base := strings.TrimSuffix(up.base.EscapedPath(), "/"); base != "" {
		inside, ok := strings.CutPrefix(path, base)
		if !ok || inside != "" && !strings.ContainsAny(inside[:1], "/?#") {
			return location // no client reaches it through us
		}
		if path = inside; !strings.HasPrefix(path, "/") {
			path = "/" + path
		}
	}
	switch {
	case path == m.target:
		return location
	case strings.HasPrefix(path, "//"):
		return "/." + path // else it would name a host
	}
	return path
}

// isOwn says whether a URL is at the address that the origin is asked at, or believes to be.
func (up *upstream) isOwnURL(m *message, u *url.URL) bool {
	scheme := strings.ToLower(u.Scheme)
	if scheme != up.base.Scheme && scheme != "" && scheme != firstValue(m.fields, "x-forwarded-proto") {
		return false
	}
	if scheme == "" {
		scheme = up.base.Scheme
	}
	given, ok := authority.Parse(u.Host, scheme)
	for _, host := range []string{up.base.Host, up.cfg.fixedHost(up.base)} {
		if own, ownOK := authority.Parse(host, scheme); ok && ownOK && own == given {
			return true
		}
	}
	return false
}
