package route

// guard_extensions.go finds the requests that only their file extension has let in. A public rule for "*.css" also matches
// /account.css and /account/a.css, which some applications answer with the account's page. The guard cannot know
// that, so it marks the route with FilesOnly, and package proxy judges the response. An extension excuses neither a
// request that has a password nor a write, which would have its effect before there is a response.

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// errWriteByExtension is the ErrAmbiguous of a write that no credentials would admit without its file extension.
var errWriteByExtension = fmt.Errorf("%w: its extension makes it public only for GET, HEAD and OPTIONS", ErrAmbiguous)

// pageExtensions are those of HTML, JSON and the scripts that generate them. A rule that opens them means such
// responses.
var pageExtensions = []string{
	".html", ".htm", ".xhtml", ".shtml", ".json", ".jsonld", ".geojson", ".map", ".webmanifest",
	".php", ".phtml", ".asp", ".aspx", ".ashx", ".jsp", ".do", ".action", ".cfm", ".cgi", ".fcgi", ".pl", ".py",
}

// isExtensionPattern reports whether a pattern matches an extension in any folder, or in all below one folder.
func isExtensionPattern(pattern string) bool {
	return hasExtension(pattern) && (strings.Contains(pattern, "**") || pattern[0] == '*')
}

// isFileExtensionPattern reports whether a pattern is like "*.css", and not like "*.html".
func isFileExtensionPattern(pattern string) bool {
	if !isExtensionPattern(pattern) {
		return false
	}
	extension := pattern[strings.LastIndexByte(pattern, '.'):]
	return !slices.Contains(pageExtensions, strings.ToLower(extension))
}

// extensionExceptions describes a rule that exempts a file extension from a restriction. Each field has the rule's
// other patterns, and is nil unless the rule exempts an extension in that way.
type extensionExceptions struct {
	otherOpened   *conditions // the rule lifts a restriction for its paths
	otherExcluded *conditions // the rule sets a restriction, except for the paths under not
}

func (r *Rule) extensionExceptions() (e extensionExceptions) {
	if r.Access.opens() {
		e.otherOpened = patternsBesideExtensions(r.When.Path)
	}
	if r.Access.limitsClients() {
		e.otherExcluded = patternsBesideExtensions(r.When.Not.Path)
	}
	return e
}

// patternsBesideExtensions compiles the patterns that are no file extensions. It returns nil if none is an extension.
func patternsBesideExtensions(patterns []string) *conditions {
	if !slices.ContainsFunc(patterns, isFileExtensionPattern) {
		return nil
	}
	others := slices.DeleteFunc(slices.Clone(patterns), isFileExtensionPattern)
	return new(compileConditions(&Conditions{Path: others}, nil))
}

// rulesWithoutExtension returns the bit set of the rules that would match if no rule exempted a file extension.
func (in *accessCheck) rulesWithoutExtension() uint64 {
	matched := in.effectiveRoute.MatchedRules
	for i := range in.rules {
		r := &in.rules[i]
		switch {
		case in.activeRuleMask&r.maskBit == 0:
		case matched&r.maskBit != 0:
			if r.otherOpened != nil && !r.otherOpened.hasPath(in.path, nil) {
				matched &^= r.maskBit
			}
		case r.otherExcluded != nil && !r.otherExcluded.hasPath(in.path, nil):
			if !r.required.checksPath || r.required.hasPath(in.path, nil) {
				matched |= r.maskBit
			}
		}
	}
	return matched
}

// mayOnlyRead reports whether the method is GET, HEAD or the OPTIONS of a browser's CORS check.
func (r *Request) mayOnlyRead() bool { return r.isRead() || r.Method == http.MethodOptions }

// hasPassword reports whether the request tries Basic authentication.
func (r *Request) hasPassword() bool {
	return slices.ContainsFunc(r.Fields, func(f struct{ Name, Value string }) bool {
		scheme, _ := cutByte(f.Value, ' ')
		return f.Name == "authorization" && strings.EqualFold(scheme, "Basic")
	})
}

// checkExtension finds a request that may reach a server, and would be refused or checked if it had no file extension.
// lifted has those checks, if they can admit the request. For a read that is only a password: any cookie could be a
// login, and a login page needs its style sheet. Unless found is openedByExtension, the request must pass lifted.
func (in *accessCheck) checkExtension() (found accessFindings, lifted Credentials) {
	if !in.opensExtensions {
		return unrestricted, lifted
	}
	applied, remaining := in.effectiveRoute, in.rulesWithoutExtension()
	if remaining == applied.MatchedRules || (!in.isServer(applied.Origin) && !slices.ContainsFunc(applied.Fallbacks, in.isServer)) {
		return unrestricted, lifted
	}
	want := in.host.route(applied.entry).restrictions(remaining)
	want.methods = nil
	withPassword := applied.Credentials
	withPassword.Passwords = want.credentials.Passwords
	settings := in.host.shared.checkSettings
	switch {
	case want.refuses(&in.request):
	case in.passesChecks(&want.credentials):
		return unrestricted, lifted
	case !settings.covers(&want.credentials, &applied.Credentials): // the rule has checks of its own
	case !in.request.mayOnlyRead():
		return unrestricted, want.credentials
	case !settings.covers(&withPassword, &want.credentials):
	case in.request.hasPassword():
		return unrestricted, want.credentials
	default:
		lifted = want.credentials
	}
	return openedByExtension, lifted
}

func (g *guard) isServer(origin string) bool {
	layout := g.layouts[origin]
	return layout != nil && layout.Server
}
