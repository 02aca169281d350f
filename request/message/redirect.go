package message

import (
	"net/http"
	"net/url"

	"edgecdn/internal/authority"
)

// RedirectsToItself reports whether a response to r makes a browser repeat r: it redirects a GET or HEAD
// to the requested URL.
func (r *Request) RedirectsToItself(status int, fields []Field) bool {
	if !isRedirect(status) || (r.Method != http.MethodGet && r.Method != http.MethodHead) {
		return false
	}
	location, ok := Get(fields, "location")
	if !ok {
		return false
	}
	requested, err := url.Parse(r.Scheme + "://" + r.Host + r.Target)
	if err != nil {
		return false
	}
	next, err := requested.Parse(location)
	if err != nil {
		return false
	}
	host, _ := authority.Parse(next.Host, next.Scheme)
	return next.Scheme == r.Scheme && host == r.Host && next.RequestURI() == requested.RequestURI()
}

// isRedirect reports whether browsers follow the Location of a response with this status.
func isRedirect(status int) bool {
	switch status {
	case http.StatusMovedPermanently, http.StatusFound, http.StatusSeeOther,
		http.StatusTemporaryRedirect, http.StatusPermanentRedirect:
		return true
	}
	return false
}
