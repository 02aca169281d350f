package proxy

import (
	"net/http"
	"slices"
	"strings"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

// redirectToSlash builds the trailing-slash redirect of a directory or published site from the client's
// path. These origins know only the rewritten path: with /docs stripped, they would redirect
// /docs/guide to /guide/, and serve /docs although its relative links need the slash.
func (q *originRequest) redirectToSlash(resp *http.Response, fields []message.Field) []message.Field {
	path, _, _ := strings.Cut(q.Target, "?")
	location, _ := message.Get(fields, "location")
	location, _, _ = strings.Cut(location, "?")
	// A published site adds the slash with a relative Location. Its other redirects come from
	// _redirects.
	published := q.Origin == route.Published && q.route.ServesSite()
	addsSlash := !published && strings.HasPrefix(location, "/") && strings.HasSuffix(location, path+"/")
	isIndex := strings.HasSuffix(path, "/") && (resp.StatusCode/100 == 2 || resp.StatusCode == http.StatusNotModified) &&
		q.route.Credentials.Signature == nil // a URL signature would be invalid for the new path
	if !addsSlash && !isIndex {
		return fields
	}
	location, ok := q.route.WithSlash(q.Origin, q.clientTarget, path)
	if !ok {
		return fields
	}
	if q.route.Credentials.HasFolderTokens() { // a relative Location keeps each client's token
		folder, _, _ := strings.Cut(location, "?")
		location = "." + location[strings.LastIndexByte(folder[:len(folder)-1], '/'):]
	}
	if isIndex {
		_ = resp.Body.Close() // the redirect replaces it
		resp.StatusCode, resp.ContentLength, resp.Body = http.StatusMovedPermanently, 0, http.NoBody
		fields = slices.DeleteFunc(fields, func(f message.Field) bool { return f.Name != "cache-control" && f.Name != "surrogate-control" })
	}
	return message.Set(fields, "location", location)
}
