package e2e

// Second origins with traits of their own, for a folder of a site.

import (
	"net"
	"net/http"
	"strings"
	"sync"
)

// mountOrigin serves a folder of the site from another origin.
func (s *comboSite) mountOrigin(folder string, origin yamlBlock, more string) {
	origin.add(`url: "%s%s"`, origin["url"], strings.TrimSuffix(s.originFolder, s.rewritePrefix))
	s.configurePath(false, "/"+folder+"/*", "origin: "+s.addOrigin(folder, origin)+more)
}

// addDeadEndpoint gives an origin a second endpoint, which refuses connections. No request may fail because of it.
func addDeadEndpoint(origin yamlBlock) {
	_, port, _ := strings.Cut(origin["url"].(string), "127.0.0.1:")
	origin.add(`endpoints: [{address: "127.0.0.2:%s"}, {address: "127.0.0.1:%[1]s"}]`, port)
}

// addConnectionLogins adds an origin that remembers who has logged in on a connection, as NTLM and Negotiate do.
// Its page names that user, and does not say that it is private.
func addConnectionLogins(d dice, s *comboSite) {
	const userHeader = "X-Connection-User"
	var users sync.Map
	scheme := oneOf(d, "NTLM", "Negotiate")
	origin := s.startServer(d, func(w http.ResponseWriter, r *http.Request, got *comboRequest) {
		conn := r.Context().Value(http.LocalAddrContextKey) // a pointer of each connection, unlike addresses, which are reused
		if name, ok := strings.CutPrefix(got.header.Get("Authorization"), scheme+" "); ok {
			users.LoadOrStore(conn, name)
		}
		if name, ok := users.Load(conn); ok {
			got.header.Set(userHeader, name.(string))
		}
		s.serveResource(w, r, got)
	})
	if s.round.cacheSharing && d.withPercentChance(50) {
		origin.add(`shield: fra`)
	}
	addDeadEndpoint(origin)
	s.mountOrigin("mail", origin, ", access: {public: true}")
	s.serve(comboResource{path: "/mail/inbox", skipsAccessCheck: true, reads: readsHeader(userHeader),
		shouldFail: func(r *comboRequest) bool { return r.header.Get(userHeader)+r.header.Get("Authorization") == "" },
		failStatus: http.StatusUnauthorized, failHeader: []string{"WWW-Authenticate", scheme, "Cache-Control", "private"},
		prepareRequest: func(d dice, v *comboVisit) {
			if d.withPercentChance(50) {
				v.header.Set("Authorization", scheme+" "+v.visitor.marker)
			}
		}})
}

// addFullQueue adds an origin that concurrent visitors overload. Rules try to make its refusals storable.
func addFullQueue(d dice, s *comboSite) {
	origin := s.startServer(d, s.serveResource).add(`tickets: true, concurrency: 1, queue: 1`)
	if s.round.cacheSharing && d.withPercentChance(50) {
		origin.add(`shield: fra`)
	}
	rules := `, response: {set: {CDN-Cache-Control: max-age=60}}`
	// A node that gets an owner's fallback response tries the origin itself, and the oracle counts both as one origin.
	fallback := `origins: []`
	if d.withPercentChance(70) {
		fallback += `, pages: {503: "` + siteDir(s.round.t, "busy.html", "busy") + `/busy.html"}`
	}
	rules += `, fallback: {` + fallback + `}`
	addDeadEndpoint(origin)
	s.mountOrigin("busy", origin, rules)
	s.serve(comboResource{path: "/busy/news", mayOverload: true, respond: sendSlowly},
		comboResource{path: "/busy/account", mayOverload: true, respond: sendSlowly, header: []string{"Cache-Control", "private"},
			reads: readsHeader("Visitor"), requireExactVariant: true, unstorable: true})
}

// addSocketOrigin adds an origin on a Unix socket. Its other socket is missing, and no request may fail because of that.
func addSocketOrigin(d dice, s *comboSite) {
	path := socketPath(s.round.t)
	origin := s.startServerOn(must(net.Listen("unix", path)), d, s.serveResource)
	scheme, _, _ := strings.Cut(origin["url"].(string), ":")
	origin.add(`url: "%s://app", endpoints: [{address: "unix:%s.missing"}, {address: "unix:%[2]s"}]`, scheme, path)
	if s.round.cacheSharing && d.withPercentChance(50) {
		origin.add(`shield: fra`)
	}
	s.mountOrigin("local", origin, "")
	s.serve(comboResource{path: "/local/news"},
		comboResource{path: "/local/account", header: []string{"Cache-Control", "private"},
			reads: readsHeader("Visitor"), requireExactVariant: true, unstorable: true})
}
