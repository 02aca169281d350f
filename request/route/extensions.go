package route

// extensions.go finds the requests that only their file extension has let in. A public rule for "*.css" also matches
// /account.css and /account/a.css, which some applications answer with the account's page. The guard cannot know
// that, so it marks the route with FilesOnly, and package proxy judges the response.

import (
	"slices"
	"strings"
)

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

// otherOpeningPaths returns nil unless a rule lifts a restriction for a file extension. Then it returns the rule's
// other patterns.
func (r *Rule) otherOpeningPaths() *conditions {
	if !r.Access.opens() || !slices.ContainsFunc(r.When.Path, isFileExtensionPattern) {
		return nil
	}
	others := slices.DeleteFunc(slices.Clone(r.When.Path), isFileExtensionPattern)
	return new(compileConditions(&Conditions{Path: others}, nil))
}

// isOpenedByExtension reports whether the request may reach a server, and would be refused or checked if it had no
// file extension.
func (in *accessCheck) isOpenedByExtension() bool {
	applied := in.effectiveRoute
	remaining := applied.MatchedRules
	for i := range in.rules {
		r := &in.rules[i]
		if r.otherOpeningPaths != nil && remaining&r.maskBit != 0 && !r.otherOpeningPaths.hasPath(in.path, nil) {
			remaining &^= r.maskBit
		}
	}
	if remaining == applied.MatchedRules {
		return false
	}
	if !in.isServer(applied.Origin) && !slices.ContainsFunc(applied.Fallbacks, in.isServer) {
		return false
	}
	want := in.host.route(applied.entry).restrictions(remaining)
	want.methods = nil
	return want.refuses(&in.request) || !in.passesChecks(&want.credentials)
}

func (g *guard) isServer(origin string) bool {
	layout := g.layouts[origin]
	return layout != nil && layout.Server
}
