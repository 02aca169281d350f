package files

// published_rules.go applies the results of a site's _headers and _redirects to a response.

import (
	"net/http"
	"strings"

	"edgecdn/publish"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// checkSiteRules turns a rewrite to a file that the client may not read into a 404. It reports
// whether the result holds for all requests with the same cache key.
func checkSiteRules(visit *route.Visit, fetched string, found *publish.Found) (shared bool) {
	allowed, shared := true, true
	if found.Rewritten {
		allowed, shared = visit.CheckRewrite(fetched, "/"+found.File.Path, found.Captured)
	}
	keyHasHost := visit.Route.Key.Host
	shared = shared && (!found.DependsOnHost || keyHasHost == nil || *keyHasHost)
	if !allowed {
		*found = publish.Found{Status: http.StatusNotFound, Header: found.Header}
	}
	return shared
}

// addSiteHeaders adds the headers from the site's _headers file. Headers that describe the requested
// file are left out of errors and of pages that are served in its place.
func addSiteHeaders(resp *http.Response, found *publish.Found, protected bool) {
	h, missing := resp.Header, resp.StatusCode >= http.StatusBadRequest || found.CatchAllFallback
	for name, values := range found.Header {
		switch name {
		case "Vary":
			values = append(h[name], values...)
		case "Content-Type", "Content-Disposition", "Content-Encoding", "Expires", "Use-As-Dictionary":
			if missing || found.File.Path == "" || name == "Content-Encoding" && h[name] != nil {
				continue
			}
		case "Cache-Control":
			if missing {
				continue
			}
			if h["Surrogate-Control"][0] += ", " + message.ClientTTLDirective; protected {
				values = []string{privateCacheControl(values[0])}
			}
		}
		h[name] = values
	}
}

// privateCacheControl limits a Cache-Control value to the client's own cache.
func privateCacheControl(value string) string {
	kept := []string{"private"}
	for directive := range strings.SplitSeq(value, ",") {
		directive = strings.TrimSpace(directive)
		if name, _, _ := strings.Cut(strings.ToLower(directive), "="); name != "public" && name != "private" && name != "s-maxage" {
			kept = append(kept, directive)
		}
	}
	return strings.Join(kept, ", ")
}

// forbidSharing marks a response as personal, in a way that no cache setting overrides.
func forbidSharing(h http.Header) {
	h["Cache-Control"] = []string{"private, no-store", message.LoginDirective}
	delete(h, "Surrogate-Control")
}
