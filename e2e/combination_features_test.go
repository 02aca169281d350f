package e2e

// The features that the combination test mixes. Each adds settings to a site, and the resources
// that depend on them. A resource must be safe under its settings as docs/ describes them.

import (
	"crypto/sha1"
	"encoding/base64"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
)

// comboFeatures are applied in this order, each to a percentage of the sites with a fitting backend.
var comboFeatures = []struct {
	name    string
	on      backend
	percent int
	apply   func(dice, *comboSite)
}{
	{"server", onServer, 100, func(d dice, s *comboSite) {
		reader := oneOf(d, pathNormalisers...)
		s.recordFeature(reader.name)
		s.normalisePath, s.origin = reader.read, s.startServer(d, s.serveMainOrigin)
		s.host["origin"] = s.addOrigin("web", s.origin)
	}},
	{"bucket", onBucket, 100, func(d dice, s *comboSite) {
		s.originFolder = "/bucket"
		s.origin.add(`url: "%s/bucket", s3: {region: eu-west-1, key: EXAMPLE, secret_file: %q}`,
			s.origin["url"], filepath.Join(siteDir(s.round.t, "secret", comboSecret), "secret"))
		originAtBucket := func(v *comboVisit) string {
			if s.hasFeature("CORS headers") && s.host["fallback"] == nil { // only a server would need Origin
				return ""
			}
			return readsHeader("Origin")(&v.comboRequest)
		}
		s.serve(comboResource{path: "/font.woff2", reads: readsHeader("Origin"), expectedVariant: originAtBucket, prepareRequest: maybeSetOriginHeader})
	}},
	{"directory", onDirectory, 100, func(d dice, s *comboSite) {
		s.directory = s.round.t.TempDir()
		s.origin = yamlBlock{}.add(`directory: %q, cache_control: max-age=3600`, s.directory)
		s.host["origin"] = s.addOrigin("web", s.origin)
	}},
	{"published", onPublished, 100, func(d dice, s *comboSite) {
		s.directory, s.host["origin"] = s.round.t.TempDir(), "published"
	}},
	{"previews", onPublished, 50, addPreviews},
	{"static files", onAny, 100, func(d dice, s *comboSite) {
		s.serve(comboResource{path: "/page.html", size: 3000}, comboResource{path: "/assets/small.css"}, comboResource{path: "/assets/app.js", size: 70_000})
	}},
	{"large file", onAny, 15, func(d dice, s *comboSite) {
		// With max_bytes, the body is sliced. A download is aborted if a slice is missing and the file has changed.
		s.serve(comboResource{path: "/video.mp4", size: 2_200_000, header: []string{"Content-Type", "video/mp4"}, mayAbort: true, prepareRequest: addSliceBoundaryRange})
	}},
	{"personal pages", onApplication, 100, addPersonalPages},
	{"revalidation", onApplication, 40, func(d dice, s *comboSite) {
		s.serve(comboResource{path: "/news", header: []string{"Cache-Control", "no-cache"}},
			comboResource{path: "/stale", header: []string{"Cache-Control", "max-age=0, stale-while-revalidate=600"}},
			comboResource{path: "/renewed", header: []string{"Cache-Control", "no-cache"}, respond: sendWith304("Set-Cookie", "session=$variant")})
	}},
	{"early hints", onApplication, 60, func(dice, *comboSite) {}}, // see serveResource
	{"live video", onApplication, 25, addLiveVideo},
	{"aborted responses", onApplication, 20, func(d dice, s *comboSite) {
		s.origin.add(`breaker: {"off": true}`)
		s.serve(comboResource{path: "/aborted", size: 20_000, respond: sendHalfAndAbort, mayAbort: true})
	}},

	// Rewrites and fallbacks.
	{"origin folder", onApplication, 30, func(d dice, s *comboSite) {
		if s.originFolder = "/shop"; d.withPercentChance(50) {
			s.origin.add(`url: "%s/shop"`, s.origin["url"])
		} else {
			s.rewritePrefix = s.originFolder
			s.host.add(`rewrite: {add_prefix: /shop}`)
		}
		s.serve(comboResource{path: "/../outside/plan.txt", requiredRights: unobtainableRight})
	}},
	{"strip_prefix", onAny, 40, func(d dice, s *comboSite) {
		s.addAliasPrefix(d.withPercentChance(50), "/en", fmt.Sprintf(`strip_prefix: /en, add_prefix: %q`, s.rewritePrefix))
	}},
	{"rewrite.to", onAny, 25, func(d dice, s *comboSite) {
		s.addAliasPrefix(d.withPercentChance(50), "/latest", fmt.Sprintf(`to: "%s/{1}"`, s.rewritePrefix))
	}},
	{"try", onOrigin, 45, func(d dice, s *comboSite) {
		s.origin.add(`try: ["{path}", "{path}.html", "{path}/index.html"]`)
		s.serve(comboResource{path: "/about.html", aliases: []string{"/about"}})
		if d.withPercentChance(60) {
			s.origin.add(`try: [%s]`, s.rewritePrefix+startPage.path)
		}
	}},
	{"fallback", onAny, 35, func(d dice, s *comboSite) {
		old := s.startServer(d, s.serveFallback)
		old.add(`url: "%s%s"`, old["url"], strings.TrimSuffix(s.originFolder, s.rewritePrefix))
		s.host.add(`fallback: {statuses: [404], origins: [%s]}`, s.addOrigin("old", old))
	}},
	{"fallback after 5xx", onApplication, 60, func(d dice, s *comboSite) {
		if s.hasFeature("fallback") {
			s.host.add(`fallback: {statuses: [500]}`)
			s.origin.add(`breaker: {"off": true}`)
			s.serve(comboResource{path: "/fragile", failStatus: 500, shouldFail: func(r *comboRequest) bool { return r.header.Get("Visitor") < "visitor-f" }})
		}
	}},
	{"files first", onApplication, 20, func(d dice, s *comboSite) {
		if !s.hasFeature("fallback") {
			s.host.add(`fallback: {statuses: [404], origins: [%s]}`, s.host["origin"])
			s.host["origin"] = s.addOrigin("files", yamlBlock{"directory": s.round.t.TempDir()})
		}
	}},
	{"fallback.status", onAny, 40, func(d dice, s *comboSite) {
		if !s.hasFeature("fallback") && !s.hasFeature("files first") {
			s.host.add(`fallback: {statuses: [404], origins: [%s], status: 404}`, s.addOrigin("errors", s.startServer(d, s.serveFallback)))
		}
	}},

	// Access.
	{folderTokens, onAny, 50, addFolderTokens},
	{"login service", onAny, 100, func(d dice, s *comboSite) {
		origin := s.name + "-web"
		if s.backend != onApplication || d.withPercentChance(30) {
			service := s.startServer(d, serveLogin)
			if origin = s.addOrigin("login", service); d.withPercentChance(50) {
				s.recordFeature("login service with try")
				service.add(`try: ["{path}", %s]`, startPage.path)
			}
		}
		s.forwardAuthSettings = fmt.Sprintf(`{origin: %s, path: /verify, copy: [%s]}`, origin, oneOf(d, "", "Remote-User"))
	}},
	{"protected host", onAny, 15, func(d dice, s *comboSite) {
		check, settings := s.chooseAccessCheck(d, inheritedRights)
		s.hostRights = check.requiredRights
		s.host.add("%s", settings)
		s.configurePath(d.withPercentChance(50), "/open/*", `access: {public: true}`)
		s.serve(comboResource{path: "/open/logo.svg", skipsAccessCheck: true}, comboResource{path: "/internal.txt", requiredRights: check.requiredRights})
	}},
	{"protected folder", onAny, 75, func(d dice, s *comboSite) { s.protectFolder(d, "/team") }},
	{"protected folder with escapes", onAny, 40, func(d dice, s *comboSite) {
		s.protectFolder(d, oneOf(d, "/@staff", "/büro", "/c++", "/Board/2030"))
	}},
	{"plus for space", onBucket, 100, func(d dice, s *comboSite) {
		s.serve(comboResource{path: "/price list.txt", aliases: []string{"/price+list.txt"}})
		s.protectFolder(d, "/staff only")
	}},
	{"protected file", onAny, 70, func(d dice, s *comboSite) {
		path := oneOf(d, "/report.html", "/report.html", "/docs/index.html", "/metrics", "/admin.php")
		check, settings := s.chooseAccessCheck(d, allRights|unobtainableRight)
		s.configurePath(check.ruleOnly || d.withPercentChance(50), path, settings)
		s.serve(comboResource{path: path, requiredRights: check.requiredRights})
	}},
	{"compress.dictionary", onPublished, 100, addDictionaries},
	{"_headers and _redirects", onPublished, 100, addRuleFiles},
	{"URLs of published pages", onPublished, 100, func(d dice, s *comboSite) {
		s.serve(comboResource{path: "/contact.html", aliases: []string{"/contact", "/contact/"}},
			comboResource{path: "/archive/index.htm", aliases: []string{"/archive/"}}, comboResource{path: "/_headers", requiredRights: unobtainableRight})
		for _, path := range []string{"/minutes.html", "/plans/index.htm", "/drafts/404.html"} {
			check, settings := s.chooseAccessCheck(d, allRights|unobtainableRight)
			s.configurePath(check.ruleOnly || d.withPercentChance(50), path, settings)
			s.serve(comboResource{path: path, requiredRights: check.requiredRights})
		}
	}},
	{"conditional check", onApplication, 40, func(d dice, s *comboSite) {
		check, settings := s.chooseAccessCheck(d, allRights)
		c := oneOf(d, [3]string{"cookies: [preview]", "Cookie", "preview=1"}, [3]string{"headers: [X-Preview]", "X-Preview", "preview=1"})
		s.host.add(`rules: [{when: {%s}, %s}]`, c[0], settings)
		s.serve(comboResource{path: "/draft", variantRights: check.requiredRights, reads: readsHeader(c[1]), prepareRequest: func(d dice, v *comboVisit) {
			if v.header.Del(c[1]); d.withPercentChance(60) {
				v.header.Set(c[1], c[2])
				v.requiredRights |= check.requiredRights
			}
		}})
	}},

	// The cache key, and the headers that edge writes.
	{"key.cookies", onApplication, 40, func(d dice, s *comboSite) {
		s.host.add(`cache: {key: {cookies: [%q]}}`, oneOf(d, "session", "session", "sess*"))
		s.serve(comboResource{path: "/cart", reads: readsSession, requireExactVariant: true})
	}},
	{"key.only", onApplication, 25, func(d dice, s *comboSite) {
		s.host.add(`cache: {key: {only: true}}`)
		s.serve(comboResource{path: "/cookies", reads: readsHeader("Cookie")})
	}},
	{"key.headers", onApplication, 30, func(d dice, s *comboSite) {
		s.configurePath(d.withPercentChance(50), "/tenant", `cache: {key: {headers: [Visitor]}}`)
		s.serve(comboResource{path: "/tenant", reads: readsHeader("Visitor"), requireExactVariant: true})
	}},
	{"key.query", onAny, 30, func(d dice, s *comboSite) {
		s.host.add(`cache: {key: {query: {deny: ["utm_*"], sort: %t}}}`, d.withPercentChance(50))
	}},
	{"request headers", onApplication, 40, func(d dice, s *comboSite) {
		s.host.add(`request: {set: {X-Role: guest, X-Address: "{client}"}, remove: [X-Debug]}`)
		s.configurePath(d.withPercentChance(50), "/copied", `request: {set: {X-Copy: "{header.Visitor}"}}`)
		s.serve(pageUsingTrustedHeaders("/role", "X-Role", "X-Debug"), pageWithVary("X-Address"), comboResource{path: "/copied", reads: readsHeader("X-Copy")})
	}},
	{"rule for one visitor", onApplication, 40, func(d dice, s *comboSite) {
		when := oneOf(d, `headers: ["Visitor=visitor-a"]`, `cookies: ["session=visitor-a"]`, `clients: [`+officeNetwork+`100]`)
		s.host.add(`rules: [{when: {%s}, request: {set: {X-Experiment: visitor-a}}}]`, when)
		s.serve(comboResource{path: "/experiment", reads: readsHeader("X-Experiment")})
	}},
	{"key.host", onAny, 20, func(d dice, s *comboSite) { s.host.add(`cache: {key: {host: false}}`) }},
	{"response headers", onAny, 40, func(d dice, s *comboSite) {
		s.host.add(`response: {set: {X-Greeting: "{header.Visitor} at {client}"}}`)
	}},
	{"CORS headers", onAny, 40, func(d dice, s *comboSite) { // edge's own refusals get these too
		s.host.add(`response: {set: {Access-Control-Allow-Origin: "https://{header.Visitor}.test"}}`)
	}},
	{"bypass", onApplication, 40, func(d dice, s *comboSite) {
		s.configurePath(d.withPercentChance(50), "/api/*", `cache: {bypass: true}`)
		s.serve(comboResource{path: "/api/me", reads: readsHeader("Visitor"), requireExactVariant: true, unstorable: true})
	}},
	{"freshness", onAny, 40, func(d dice, s *comboSite) {
		s.host.add(`cache: {freshness: [{%s}]}`, oneOf(d, `lifetime: 1h, status: ["200", "404"]`, `lifetime: 1h, force: true`, `cache_control: "public, max-age=600"`))
	}},
	{"stale windows", onAny, 40, func(d dice, s *comboSite) { s.host.add(serveStaleSettings) }},
	{"unmarked pages", onApplication, 80, func(d dice, s *comboSite) {
		if !s.hasFeature("freshness") {
			s.serve(undeclaredPersonalPage("/profile", etagOnlyHeaders), undeclaredPersonalPage("/invoice.pdf", lastModifiedOnlyHeaders))
		}
	}},
	{"compression", onAny, 50, func(d dice, s *comboSite) {
		s.host.add(`cache: {compress: {min_bytes: 100, passing: %t, codings: [%s]}}`, d.withPercentChance(70), oneOf(d, "gzip", "br", "zstd", "br, zstd, gzip"))
		// Only the first request for a file can be a compressed miss, so all requests for these accept compression.
		accept := func(_ dice, v *comboVisit) { v.header.Set("Accept-Encoding", "gzip, br, zstd") }
		for i := range 3 {
			s.serve(comboResource{path: fmt.Sprintf("/assets/chunk-%d.js", i), size: 3000, prepareRequest: accept, respond: sendSlowly})
		}
		s.serve(comboResource{path: "/assets/bundle.js", size: 300_000, prepareRequest: accept}) // so large that br wins
	}},
	{"images", onAny, 30, addImages},
	{"max_bytes", onAny, 15, func(d dice, s *comboSite) { s.host.add(`cache: {max_bytes: 16KiB}`) }},
	{"shield", onServer, 50, func(d dice, s *comboSite) {
		if s.round.cacheSharing {
			s.origin.add(`shield: fra`)
		}
	}},

	{"graphql", onApplication, 50, addGraphQL},
	{"shared events", onApplication, 50, addSharedEvents},
	{"affinity", onApplication, 50, addAffinity},
	{"server_name by host", onApplication, 40, addServerNames},
	{"affinity by header", onApplication, 50, addHeaderAffinity},
	{"no_store_headers", onApplication, 50, addNoStoreHeaders},
	{"upgrade", onApplication, 80, addTunnel},
	{"message streams", onApplication, 40, addMessageStreams},
	{"tickets", onApplication, 50, addTickets},
	{"full queue", onApplication, 30, addFullQueue},
	{"Unix socket", onApplication, 40, addSocketOrigin},
	{"connection logins", onApplication, 40, addConnectionLogins},
	{"uploads", onApplication, 100, addUploads},
	{"prefetch", onApplication, 50, addPrefetching},
}

const comboSecret = "0123456789abcdef0123456789abcdef" // password, signing key and cluster secret

func comboUsersYAML() string {
	sum := sha1.Sum([]byte(comboSecret))
	return fmt.Sprintf(`{member: "{SHA}%s"}`, base64.StdEncoding.EncodeToString(sum[:]))
}

// comboAccessCheck is a way to restrict access. $ask stands for the site's login service.
type comboAccessCheck struct {
	name           string
	requiredRights rights
	settings       string
	ruleOnly       bool
}

var comboAccessChecks = []comboAccessCheck{
	{name: "users", requiredRights: passwordRight, settings: `access: {users: ` + comboUsersYAML() + `}`},
	{name: "signed", requiredRights: signatureRight, settings: `access: {signed: {secrets: [` + comboSecret + `]}}`},
	{name: "ask", requiredRights: loginRight, settings: `access: {ask: $ask}`},
	{name: "users and ask", requiredRights: passwordRight | loginRight, settings: `access: {ask: $ask, users: ` + comboUsersYAML() + `}`},
	{name: "allow", requiredRights: addressRight, settings: `access: {allow: [` + officeNetwork + `0/24]}`},
	{name: "deny", requiredRights: addressRight, settings: `access: {deny: [` + guestNetwork + `0/24]}`},
	{name: "methods", requiredRights: unobtainableRight, settings: `methods: [DELETE]`},
	{name: "respond", requiredRights: unobtainableRight, settings: `respond: {status: 403}`, ruleOnly: true},
}

// chooseAccessCheck returns a random check that needs only rights in among, and its settings for this
// site.
func (s *comboSite) chooseAccessCheck(d dice, among rights) (comboAccessCheck, string) {
	for {
		if check := oneOf(d, comboAccessChecks...); among.include(check.requiredRights) {
			s.recordFeature(check.name)
			return check, s.accessCheckSettings(check.name)
		}
	}
}

func (s *comboSite) protectFolder(d dice, folder string) {
	check, settings := s.chooseAccessCheck(d, allRights|unobtainableRight)
	byRule, pattern := check.ruleOnly || d.withPercentChance(40), escapedPath(folder)
	s.configurePath(byRule, pattern+"/*", settings)
	if d.withPercentChance(50) {
		innerRule := d.withPercentChance(25) // or an inner route: both keep the check
		folder += "/files"
		s.configurePath(innerRule, pattern+"/files/*", oneOf(d, `cache: {freshness: [{lifetime: 1h}]}`, `response: {set: {X-Robots-Tag: none}}`))
	}
	page := comboResource{path: folder + oneOf(d, "/plan.txt", "/index.html")}
	if s.backend == onApplication && check.requiredRights.include(loginRight) && strings.Contains(s.forwardAuthSettings, "Remote-User") {
		page = pageUsingTrustedHeaders(page.path, "Remote-User")
	}
	page.requiredRights, page.size = check.requiredRights, 1500
	s.serve(page)
}

// addAliasPrefix makes the whole site also available under prefix, through a rewrite.
func (s *comboSite) addAliasPrefix(byRule bool, prefix, rewrite string) {
	s.configurePath(byRule, prefix+"/*", "rewrite: {"+rewrite+"}")
	s.aliasPrefixes = append(s.aliasPrefixes, prefix)
	page := prefix + "-guide.txt"
	s.serve(comboResource{path: page, aliases: []string{prefix + page}})
}

// addPersonalPages adds a page for each way in which a response can be marked as not shareable.
func addPersonalPages(d dice, s *comboSite) {
	personal := func(path string, header ...string) comboResource {
		return comboResource{path: path, header: header, size: oneOf(d, 0, 2000, 40_000), reads: readsHeader("Visitor"), requireExactVariant: true, unstorable: true}
	}
	members := personal("/members", "Cache-Control", "private")
	members.shouldFail, members.failStatus = func(r *comboRequest) bool { return readsSession(r) == "" }, http.StatusNotFound
	streamed := personal("/streamed", "Cache-Control", "private")
	streamed.respond = sendWithTrailer
	s.serve(members, streamed,
		personal("/account", "Cache-Control", oneOf(d, "private", "no-store", "private, max-age=60")),
		personal("/sign-in", "Set-Cookie", "session=$variant"),
		personal("/unique", "Vary", "*"),
		pageWithVary(oneOf(d, "Cookie", "Visitor")),
		pageWithVary(oneOf(d, "X-Forwarded-For", "X-Forwarded-For", "Forwarded", "X-Real-Ip")),
		pageUsingTrustedHeaders("/links", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Original-Url"),
		comboResource{path: "/chunked", size: 40_000, respond: sendWithTrailer},
		comboResource{path: "/search", reads: func(r *comboRequest) string { return r.query }},
		comboResource{path: "/home", reads: readsSession, respond: sendWithMemberHeaders("Cache-Control", "private")},
		comboResource{path: "/token", reads: readsHeader("Authorization"), prepareRequest: func(d dice, v *comboVisit) {
			if d.withPercentChance(60) {
				v.header.Set("Authorization", "Bearer "+v.visitor.marker)
			}
		}},
		comboResource{path: "/form", reads: readsHeader("Visitor"), requireExactVariant: true, unstorable: true, prepareRequest: func(d dice, v *comboVisit) {
			v.method, v.body = oneOf(d, "POST", "PUT"), strings.Repeat(v.id+" ", oneOf(d, 1, 100, 4000))
		}})
}

// pageWithVary returns a page that depends on a request header, and lists it in Vary.
func pageWithVary(name string) comboResource {
	return comboResource{path: "/vary/" + strings.ToLower(name), header: []string{"Vary", name}, reads: readsHeader(name)}
}

// pageUsingTrustedHeaders returns a page that depends on headers that only edge may set. Visitors try
// to forge them.
func pageUsingTrustedHeaders(path string, names ...string) comboResource {
	return comboResource{path: path, reads: readsCGIVariables(names), prepareRequest: func(d dice, v *comboVisit) {
		v.header.Set(strings.ReplaceAll(oneOf(d, names...), "-", oneOf(d, "-", "_", ".")), v.visitor.marker)
	}}
}

func maybeSetOriginHeader(d dice, v *comboVisit) {
	if d.withPercentChance(50) {
		v.header.Set("Origin", oneOf(d, "https://app.test", "https://shop.test"))
	}
}

func addGraphQL(d dice, s *comboSite) {
	query := func(d dice, v *comboVisit) {
		maybeSetOriginHeader(d, v)
		if d.withPercentChance(60) {
			v.addQuery(oneOf(d, "query=%7Bviewer%7D", "documentId=viewer", "queryId=viewer"))
			return
		}
		v.header.Set("Content-Type", "application/json")
		v.method, v.body = http.MethodPost, oneOf(d, `{"query": "{viewer}"}`, `{"query": "{ viewer }"}`, `{"query": "mutation {like}"}`,
			`{"query": "query($id: ID) {user(id: $id)}", "variables": {"id": "`+v.visitor.marker+`"}}`)
	}
	header := []string{"Content-Type", "application/json", "Cache-Control", ""}
	s.configurePath(d.withPercentChance(30), "/graphql/*", `graphql: true, cache: {freshness: [{lifetime: 1h}]}`)
	s.serve(comboResource{path: "/graphql/viewer", header: header, prepareRequest: query, reads: func(r *comboRequest) string { return readsSession(r) + r.body }},
		comboResource{path: "/graphql/posts", header: header, prepareRequest: query, reads: readsHeader("Origin"), requireExactVariant: true, size: 3000},
		comboResource{path: "/graphql/menu", header: header, prepareRequest: func(_ dice, v *comboVisit) {
			v.header.Del("Cookie")
			v.header.Set("Content-Type", "application/json")
			v.method, v.body = http.MethodPost, `{"query": "{menu}"}`
		}})

	check, settings := s.chooseAccessCheck(d, allRights)
	s.host.add(`rules: [{when: {path: [/graphql/drafts], methods: [POST]}, %s}]`, settings)
	s.serve(comboResource{path: "/graphql/drafts", header: header, variantRights: check.requiredRights,
		reads: func(r *comboRequest) string { return r.body },
		prepareRequest: func(d dice, v *comboVisit) {
			if query(d, v); v.method == http.MethodPost {
				v.requiredRights |= check.requiredRights
			}
		}})
}

// addUploads adds requests whose bodies are large or have no length. Most of them are sent over
// HTTP/1.1 if the origin supports both HTTP versions.
func addUploads(d dice, s *comboSite) {
	upload := comboResource{path: "/upload", reads: readsHeader("Visitor"), requireExactVariant: true, unstorable: true, prepareRequest: func(d dice, v *comboVisit) {
		v.method, v.body = oneOf(d, "POST", "PUT"), strings.Repeat(v.id+" ", oneOf(d, 1, 100, 4000, 15_000))
		v.bodyWithoutLength = d.withPercentChance(70)
		v.header.Set("Content-Type", oneOf(d, "multipart/form-data; boundary=x", "application/zip", "application/octet-stream"))
		if d.withPercentChance(30) {
			v.header.Set("Sec-Fetch-Dest", "empty")
		}
	}}
	s.serve(upload)
	check, settings := s.chooseAccessCheck(d, allRights)
	upload.path, upload.requiredRights = "/import", check.requiredRights
	s.configurePath(d.withPercentChance(50), upload.path, settings)
	s.serve(upload)
}

func addSharedEvents(d dice, s *comboSite) {
	s.configurePath(d.withPercentChance(30), "/events/*", `events: {share: true}`)
	for _, stream := range []comboResource{
		{path: "/scores"},
		{path: "/session", reads: readsSession, header: []string{"Vary", "Cookie"}},
		{path: "/inbox", reads: readsHeader("Visitor"), unstorable: true, header: oneOf(d, []string{"Cache-Control", "private"}, []string{"Set-Cookie", "a=$variant"})},
		pageWithVary(oneOf(d, "Visitor", "X-Forwarded-For")),
	} {
		stream.path, stream.respond = "/events"+stream.path, sendEventStream
		stream.prepareRequest = func(d dice, v *comboVisit) {
			if v.header.Set("Accept", "text/event-stream"); d.withPercentChance(40) {
				v.header.Set("Last-Event-Id", oneOf(d, "1", "expired"))
			}
		}
		s.serve(stream)
	}
}
