package route

// spelling.go keeps another spelling of a protected path from avoiding its credentials.
// Origins read %40 as "@", and directories and published sites find a file by any Unicode
// form of its name.

import (
	"net/url"
	"strings"

	"golang.org/x/text/unicode/norm"
)

// plainSpelling returns a path with punctuation decoded and letters composed (NFC), and
// whether that differs from it.
func plainSpelling(path string) (string, bool) {
	if !strings.ContainsFunc(path, func(c rune) bool { return c == '%' || c > '~' }) {
		return path, false
	}
	decoded, _ := url.PathUnescape(view(appendNormal(nil, path))) // all its escapes are valid
	plain := view(appendNormal(nil, strings.ReplaceAll(norm.NFC.String(decoded), "%", "%25")))
	return plain, plain != path
}

// avoidsCredentials reports whether the plain spelling of a path has a route with other checks.
func (h *host) avoidsCredentials(path string, found *Route) bool {
	plain, differs := plainSpelling(path)
	if !differs {
		return false
	}
	other := h.find(plain)
	return other != h.own && other.Credentials.Required() && other.Credentials != found.Credentials
}

// avoidsCredentials reports whether the plain spelling of a path gains a rule that adds
// checks, or loses one that drops them.
func (s *rules) avoidsCredentials(path string, asked *Request, hold uint64) bool {
	plain, differs := plainSpelling(path)
	if !differs {
		return false
	}
	other := s.hold(plain, asked)
	for i := range s.list {
		own, bit := &s.list[i].credentials, uint64(1)<<i
		if other&^hold&bit != 0 && own.Required() || hold&^other&bit != 0 && own.public {
			return true
		}
	}
	return false
}

// markProtected notes whether credentials depend on the path.
func (h *host) markProtected() {
	for _, r := range h.routes() {
		h.protectsPaths = h.protectsPaths || r.Credentials != h.own.Credentials
	}
	for i := 0; h.rules != nil && i < len(h.rules.list); i++ {
		if g := &h.rules.list[i]; g.credentials != (ownCredentials{}) && (g.all.path || g.not.path) {
			h.rules.protectsPaths = true
		}
	}
}
