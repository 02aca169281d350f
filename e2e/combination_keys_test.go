package e2e

// Probes for each input of the cache key: requests that differ in that input alone.

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

var cacheKeyFixedConfigSites = []fixedConfigSite{
	{"url", onApplication, probeURL},
	{"one-host", onApplication, probeSharedHost},
	{"other-host", onApplication, probeSharedHost},
	{"query", onApplication, probeQueries},
	{"headers", onApplication, probeKeyHeaders},
	{"cookies", onApplication, probeKeyCookies},
	{"vary", onApplication, probeVary},
	{"rules", onApplication, probeRuleKeys},
	{"parts", onApplication, probeCompressedCopiesAndSlices},
	{"graphql", onApplication, probeGraphQL},
	{"events", onApplication, probeEvents},
}

// These visitors connect through the trusted proxy, from two countries of the built-in IP table.
var (
	germanClientProbe = trustedProxy.with("X-Forwarded-For", "193.99.144.80")
	usClientProbe     = trustedProxy.with("X-Forwarded-For", "8.8.8.8")
)

func countryOf(v *comboVisit) string {
	return map[string]string{"193.99.144.80": "DE", "8.8.8.8": "US"}[v.header.Get("X-Forwarded-For")]
}

func schemeOf(v *comboVisit) string {
	scheme, _, _ := strings.Cut(v.client.baseURL, ":")
	if v.visitor.address == proxyAddress {
		return cmp.Or(v.header.Get("X-Forwarded-Proto"), scheme)
	}
	return scheme
}

func readsAll(readers ...func(*comboRequest) string) func(*comboRequest) string {
	return func(r *comboRequest) (all string) {
		for _, read := range readers {
			all += read(r) + "|"
		}
		return all
	}
}

// readsParameter reads all values of a query parameter, like a server that also splits at ";".
func readsParameter(name string) func(*comboRequest) string {
	return func(r *comboRequest) string {
		parameters, _ := url.ParseQuery(strings.ReplaceAll(r.query, ";", "&"))
		return strings.Join(parameters[name], ",")
	}
}

// readsForgedHeaders returns the names of the headers that have the value "forged".
func readsForgedHeaders(r *comboRequest) string {
	var names []string
	for name, values := range r.header {
		if strings.Contains(strings.Join(values, ","), "forged") {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

// withForgedHeaders adds headers with the value "forged", in each spelling that CGI treats as the same
// name.
func (p comboProbe) withForgedHeaders(names ...string) comboProbe {
	for _, name := range names {
		p = p.with(name, "forged").with(strings.ReplaceAll(name, "-", "_"), "forged").with(strings.ReplaceAll(name, "-", "."), "forged")
	}
	return p
}

func probeURL(_ dice, s *comboSite) {
	name := s.hostname()
	s.host.add(`names: [www.%s, "*.shops.%[1]s"]`, name)
	s.normalisePath = pathNormalisers[3].read
	s.probe(comboResource{path: "/scheme", reads: readsHeader("X-Forwarded-Proto"), expectedVariant: schemeOf},
		memberA.withProtocol("h1"), memberB.withProtocol("h2"), guestC.withProtocol("h1").with("X-Forwarded-Proto", "https"), trustedProxy.withProtocol("h1").with("X-Forwarded-Proto", "https"))
	s.probe(comboResource{path: "/host", reads: readsAll(func(r *comboRequest) string { return r.host }, readsHeader("X-Forwarded-Host")),
		expectedVariant: func(v *comboVisit) string { return strings.Repeat(strings.ToLower(v.host)+"|", 2) }},
		memberA.withHost(strings.ToUpper(name)), memberB, memberA.withHost("www."+name), memberB.withHost(name+":1337"), memberA.withHost("a.shops."+name), memberB.withHost("b.shops."+name))
	s.probe(comboResource{path: "/a/b", reads: func(r *comboRequest) string { return r.path }},
		memberA, memberB.withPath("/a%2Fb"), memberA.withPath("/A/b"), memberB.withPath("/a/b/"), memberA.withPath("/a//b"))
	long := strings.Repeat("x", 3000)
	s.probe(comboResource{path: "/search", reads: func(r *comboRequest) string { return strings.ReplaceAll(r.query, long, "") }},
		append(probesForQueries("q=a", "q=A", "q=a&r=b", "r=b&q=a", "q=a%26r%3Db", "q=a&utm_source=b", long+"=1", long+"=2"), guestC)...)
	s.probe(comboResource{path: "/body", reads: func(r *comboRequest) string { return r.body }},
		memberA.withMethod("GET", "a"), guestC, memberB.withMethod("GET", "b"))
	s.probe(comboResource{path: "/untrusted", reads: readsForgedHeaders, expectedVariant: constantVariant("")},
		memberA.withForgedHeaders("Forwarded", "X-Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Forwarded-Port", "X-Forwarded-Prefix",
			"X-Real-Ip", "X-Client-Ip", "True-Client-Ip", "X-Cluster-Client-Ip", "Proxy", "Alt-Used", "Early-Data", "Client-Cert", "Client-Cert-Chain"),
		memberB.withForgedHeaders("X-Original-Url", "X-Original-Host", "X-Rewrite-Url", "X-Host", "X-Http-Host-Override", "X-Http-Path-Override",
			"X-Http-Method", "X-Http-Method-Override", "X-Method-Override", "X-Scheme", "X-Url-Scheme", "Front-End-Https", "Proxy-Authorization",
			"Surrogate-Capability"))
}

// probeSharedHost is applied to two sites, which must not share responses with each other.
func probeSharedHost(_ dice, s *comboSite) {
	name := s.hostname()
	s.host.add(`names: [www.%s], cache: {key: {host: false}}, request: {set: {X-Site: "{host}"}}`, name)
	seen := func(r *comboRequest) string {
		_, forwarded, _ := strings.Cut(r.header.Get("Forwarded"), ";host=")
		forwarded, _, _ = strings.Cut(forwarded, ";")
		return r.host + " " + r.header.Get("X-Forwarded-Host") + " " + forwarded
	}
	own := name + " " + name + " " + name
	s.probe(comboResource{path: "/redirect", reads: seen, expectedVariant: constantVariant(own)}, memberA.withHost(name+":1337"), memberB, memberA.withHost("www."+name))
	s.serve(comboResource{path: "/posted", header: []string{"Content-Location", "/posted"}, reads: func(r *comboRequest) string { return r.host }, requireExactVariant: true,
		beforeProbes: sendInOrder(memberA.withHost(name+":1337").withMethod("POST", "a"), memberB)})
	s.probe(comboResource{path: "/site", reads: readsHeader("X-Site"), expectedVariant: constantVariant(name)}, memberA.withHost("www."+name), memberB)
}

func probeQueries(d dice, s *comboSite) {
	s.configurePath(false, "/deny/*", `cache: {key: {query: {deny: [ref, "utm_*"], sort: true}}}`)
	s.configurePath(false, "/allow/*", `cache: {key: {query: {allow: [id, "page*", together]}}}`)
	s.probe(comboResource{path: "/deny/kept", reads: readsAll(readsParameter("id"), readsParameter("referrer"))},
		probesForQueries("id=1", "id=2", "ref=x&id=3", "utm_a=x;id=4", "referrer=5", "referrer=6", "id=7&id=8", "id=8&id=7", "id=7&%69d=8", "%69d=8&id=7")...)
	s.probe(comboResource{path: "/allow/kept", reads: readsAll(readsParameter("id"), readsParameter("page2"))},
		append(probesForQueries("id=1", "id=2", "%69d=3", "page2=4", "x=1;id=5", strings.Repeat("x&", 130)+"id=6"), guestC)...)
	for _, path := range []string{"/deny", "/allow"} {
		// A parameter that is not in the key may reach the origin only if the response is not stored.
		s.serve(comboResource{path: path + "/dropped", reads: readsParameter("ref"), probes: []comboProbe{memberA.withQuery("ref=$"), guestC}},
			comboResource{path: path + "/posted", reads: readsParameter("ref"), header: []string{"Content-Location", path + "/posted?ref=$variant"},
				beforeProbes: sendInOrder(memberA.withQuery("ref=$").withMethod("POST", "a"), guestC)},
			comboResource{path: path + "/head", respond: func(w http.ResponseWriter, r *http.Request, doc *comboDocument) {
				sendWith304("X-Referrer", r.URL.Query().Get("ref"))(w, r, doc)
			}, beforeProbes: sendInOrder(guestC, asForwardedHEAD(memberA.withQuery("ref=$")), guestC)})
	}
}

// asForwardedHEAD turns p into a HEAD request that edge forwards even if the response is stored. See
// sendWith304.
func asForwardedHEAD(p comboProbe) comboProbe {
	return p.withMethod("HEAD", "").with("If-Match", `"other"`)
}

func probeKeyHeaders(d dice, s *comboSite) {
	s.configurePath(d.withPercentChance(50), "/keyed/*", `cache: {key: {headers: [X-Tenant, X-Plan, X-Forwarded-For]}}`)
	long := strings.Repeat("x", 600)
	s.probe(comboResource{path: "/keyed/values", reads: func(r *comboRequest) string { return fmt.Sprintf("%q", r.header["X-Tenant"]) }},
		append(probesForHeaderValues("X-Tenant", "a", "b", "A", "", "a\nb", "a\nc", "c\nb", "ab", long+"1", long+"2"), guestC)...)
	s.probe(comboResource{path: "/keyed/names", reads: readsAll(readsCGIVariables([]string{"X-Tenant"}), readsHeader("X-Plan"))},
		memberA.with("X-Tenant", "a"), memberB.with("X-Plan", "a"), memberA.with("X_Tenant", "b"), memberB.with("X_Tenant", "c"), guestC)
	s.probe(comboResource{path: "/keyed/address", reads: readsForgedHeaders, expectedVariant: constantVariant("")}, memberA.withForgedHeaders("X-Forwarded-For"), guestC)
	s.serve(comboResource{path: "/keyed/connection", reads: readsHeader("X-Tenant"), expectedVariant: func(v *comboVisit) string {
		if v.header.Get("Connection") != "" {
			return ""
		}
		return v.header.Get("X-Tenant")
	}, beforeProbes: sendInOrder(memberA.withProtocol("h1").with("X-Tenant", "a").with("Connection", "X-Tenant"), memberB.withProtocol("h1").with("X-Tenant", "a"))})
	s.host.add(`rules: [{when: {path: [/tested], headers: [X-Tested]}, request: {set: {X-Rule: matched}}}]`)
	tester := memberA.withProtocol("h1").with("X-Tested", "a")
	s.probe(comboResource{path: "/tested", reads: readsHeader("X-Tested")},
		tester.with("Connection", "X-Tested"), tester, guestC)

	s.configurePath(d.withPercentChance(50), "/set/*", `request: {set: {X-Copy: "{header.X-Tenant}", X-Role: guest}, default: {X-Second: "{header.X-Plan}"}, remove: [X-Debug]}`)
	s.probe(comboResource{path: "/set/copy", reads: readsAll(readsHeader("X-Copy"), readsHeader("X-Second")),
		expectedVariant: func(v *comboVisit) string { return v.header.Get("X-Tenant") + "|" + v.header.Get("X-Plan") + "|" }},
		memberA.with("X-Tenant", "$"), memberB.with("X-Plan", "$"), guestC)
	s.probe(comboResource{path: "/set/forged", reads: readsForgedHeaders, expectedVariant: constantVariant("")}, memberA.withForgedHeaders("X-Copy", "X-Role", "X-Debug"), guestC)
	s.configurePath(d.withPercentChance(50), "/country", `request: {set: {X-Country: "{country}"}}`)
	s.probe(comboResource{path: "/country", reads: readsHeader("X-Country"), expectedVariant: countryOf}, germanClientProbe, usClientProbe, guestC)
	probeVisitorValues(d, s)
}

func probeVisitorValues(d dice, s *comboSite) {
	s.configurePath(d.withPercentChance(50), "/values/header", `request: {set: {X-Copy: "{cookie.lang}/{query.page}"}}`)
	s.probe(comboResource{path: "/values/header", reads: readsHeader("X-Copy"), expectedVariant: func(v *comboVisit) string {
		cookie, _, _ := strings.Cut(v.header.Get("Cookie"), ";")
		return strings.TrimPrefix(cookie, "lang=") + "/" + readsParameter("page")(&v.comboRequest)
	}}, append(probesForHeaderValues("Cookie", "lang=de", "lang=fr", "lang=de; lang=fr"), guestC.withQuery("page=2"), guestC)...)
	s.configurePath(d.withPercentChance(50), "/values/cookie", `rewrite: {to: "{path}?lang={cookie.lang}"}`)
	s.probe(comboResource{path: "/values/cookie", reads: readsParameter("lang"), expectedVariant: func(v *comboVisit) string {
		return map[string]string{"lang=de": "de", "lang=fr&lang=x": "fr&lang=x"}[v.header.Get("Cookie")]
	}}, append(probesForHeaderValues("Cookie", "lang=de", "lang=fr&lang=x"), guestC)...)
	s.configurePath(d.withPercentChance(50), "/values/country", `rewrite: {to: "{path}?country={country}"}`)
	s.probe(comboResource{path: "/values/country", reads: readsParameter("country"), expectedVariant: countryOf},
		germanClientProbe, usClientProbe, guestC)
}

var cookieAliases = strings.NewReplacer(".", "_", "%5f", "_", "%6d", "m")

// readsCookies reads the cookies whose name has the prefix after the normalisations that frameworks
// apply.
func readsCookies(prefix string) func(*comboRequest) string {
	return func(r *comboRequest) (all string) {
		for cookie := range strings.SplitSeq(strings.Join(r.header.Values("Cookie"), ";"), ";") {
			if cookie = strings.TrimSpace(cookie); strings.HasPrefix(cookieAliases.Replace(strings.ToLower(cookie)), prefix) {
				all += cookie + ";"
			}
		}
		return all
	}
}

func probeKeyCookies(d dice, s *comboSite) {
	for path, key := range map[string]string{"/named/*": `cookies: [my_id, plan]`, "/pattern/*": `cookies: ["my_*", "!my_ad"]`,
		"/others/*": `cookies: ["!_ga*"]`, "/only/*": `cookies: [my_id], only: true`} {
		s.configurePath(false, path, `cache: {key: {`+key+`}}`)
	}
	cookies := append(probesForHeaderValues("Cookie", "my_id=a", "my_id=b", "my_id=A", "x=1; my_id=c", "x=1\nmy_id=d", "my_id=a; my_id=e", "my_id=f; my_id=a", "my_id=a=b"), guestC)
	aliases := append(probesForHeaderValues("Cookie", "my.id=a", "my.id=b", "MY_ID=c", "my%5Fid=d", "%6Dy_id=e"), guestC)
	s.probe(comboResource{path: "/named/values", reads: readsCookies("my_id")}, cookies...)
	s.probe(comboResource{path: "/named/aliases", reads: readsCookies("my_id")}, aliases...)
	s.probe(comboResource{path: "/named/names", reads: readsHeader("Cookie")}, probesForHeaderValues("Cookie", "my_id=a", "plan=a", "plan=b", "my_id=a; plan=a")...)
	s.probe(comboResource{path: "/pattern/values", reads: readsCookies("my_")}, append(probesForHeaderValues("Cookie", "my_a=1", "my_a=2", "my_b=1", "my_a=1; my_b=2", "my.a=3"), guestC)...)
	s.probe(comboResource{path: "/others/values", reads: readsSession}, sessionA, sessionB, guestC)
	s.probe(comboResource{path: "/only/values", reads: readsCookies("my_id"), header: []string{"Vary", "Cookie"}}, cookies[0], cookies[1], cookies[5], guestC)
	s.serve(comboResource{path: "/only/dropped", reads: readsHeader("Cookie"), probes: []comboProbe{sessionA, memberB.with("Cookie", "my.id=$"), memberA.with("Cookie", "$"), guestC}},
		comboResource{path: "/only/posted", reads: readsSession, header: []string{"Content-Location", "/only/posted"}, beforeProbes: sendInOrder(sessionA.withMethod("POST", "a"), guestC)})
	s.probe(comboResource{path: "/only/private", reads: readsSession, header: []string{"Cache-Control", "private"}}, sessionA, sessionB, guestC)
	s.probe(comboResource{path: "/only/refused", reads: readsSession, shouldFail: lacksSession, failStatus: 403, failHeader: []string{}}, sessionA, sessionB, guestC)

	// A cookie that is not in the key may be the session cookie.
	for path, cookie := range map[string]string{"/named": "my_id=a; session=$", "/pattern": "my_a=1; my_ad=$", "/others": "_ga=$"} {
		keyed, _, _ := strings.Cut(strings.TrimPrefix(cookie, "_ga=$"), ";")
		page := undeclaredPersonalPage(path+"/unmarked", lastModifiedOnlyHeaders)
		page.looksStatic, page.beforeProbes = false, sendInOrder(memberA.with("Cookie", cookie), memberB.with("Cookie", keyed))
		s.serve(page)
	}
}

func probeVary(d dice, s *comboSite) {
	both := readsAll(readsHeader("X-Plan"), readsCGIVariables([]string{"X-Tenant"}))
	a, b := memberA.with("X-Plan", "a"), memberB.with("X-Plan", "b")
	for i, vary := range []string{"X-Plan, X-Tenant", "x-tenant\nX-PLAN", "Accept-Encoding,X-Tenant,,\tX-Plan"} {
		s.probe(comboResource{path: fmt.Sprint("/two/", i), reads: both, header: []string{"Vary", vary}},
			a.with("X-Tenant", "a"), b.with("X-Tenant", "a"), a.with("X-Tenant", "b"), a.with("X_Tenant", "c"), a, guestC.with("X-Tenant", "a"))
	}
	many := ""
	for i := range 17 {
		many += fmt.Sprintf("A-%d, ", i)
	}
	s.probe(comboResource{path: "/many", reads: readsHeader("X-Plan"), header: []string{"Vary", many + "X-Plan"}}, a, b)
	for _, name := range []string{"Cookie", "Authorization", "Origin", "Accept", "Accept-Language", "Referer"} {
		s.probe(comboResource{path: "/" + strings.ToLower(name), reads: readsHeader(name), header: []string{"Vary", name, "Cache-Control", "public, max-age=3600"}},
			append(probesForHeaderValues(name, "a=$", "a=$"), guestC)...)
	}
	s.probe(comboResource{path: "/agent", reads: readsHeader("User-Agent"), header: []string{"Vary", "User-Agent"}}, memberA, memberB)

	// Only the responses for plan b list a second header in Vary.
	s.probe(comboResource{path: "/wider", header: []string{"Vary", "X-Plan"}, reads: both, respond: func(w http.ResponseWriter, r *http.Request, doc *comboDocument) {
		if r.Header.Get("X-Plan") == "b" {
			w.Header().Set("Vary", "X-Plan, X-Tenant")
		}
		sendDocument(w, r, doc)
	}}, a, b.with("X-Tenant", "a"), b.with("X-Tenant", "b"), b)

	s.configurePath(d.withPercentChance(50), "/language", `cache: {vary: {Accept-Language: [de, en]}}`)
	s.probe(comboResource{path: "/language", header: []string{"Vary", "Accept-Language"}, reads: readsCGIVariables([]string{"Accept-Language"}), expectedVariant: func(v *comboVisit) string {
		return map[string]string{"de-CH": "de", "en, fr": "en", "de;q=0, en": "en", "en, de;q=0.5": "en"}[v.header.Get("Accept-Language")]
	}}, append(probesForHeaderValues("Accept-Language", "fr", "de-CH", "en, de;q=0.5", "de;q=0, en", "en, fr"), memberA.with("Accept_Language", "it"), guestC)...)

	s.configurePath(d.withPercentChance(50), "/client/*", `request: {set: {X-Address: "{client}", X-Trace: "{id}"}}`)
	for _, name := range []string{"X-Forwarded-For", "X_Forwarded_For", "Forwarded", "X-Address", "X-Trace", "X-Request-Id", "X-Plan, *"} {
		s.probe(personalPage("/client/"+url.PathEscape(strings.Trim(name, ", *")), "Vary", name), memberA, memberB)
	}
}

// probeRuleKeys has a rule for each kind of condition, and for each kind of setting.
func probeRuleKeys(d dice, s *comboSite) {
	var ports []string
	for _, n := range s.round.nodes {
		_, port, _ := strings.Cut(n.http, ":")
		ports = append(ports, port)
	}
	secure := trustedProxy.with("X-Forwarded-Proto", "https")
	chosen := func(p comboProbe) comboProbe { return p.with("X-Chosen", "yes") }
	wasChosen := func(v *comboVisit) string { return v.header.Get("X-Chosen") }
	for i, c := range []struct {
		when    string
		yes, no comboProbe
	}{
		{`headers: [X-Beta]`, memberA.with("X-Beta", "1"), memberB},
		{`cookies: [beta]`, memberA.with("Cookie", "beta=1"), memberB},
		{`query: [beta]`, memberA.withQuery("beta=1"), memberB},
		{`clients: [` + officeNetwork + `0/24]`, memberA, guestC},
		{`countries: [DE]`, germanClientProbe, usClientProbe},
		{`ports: [` + strings.Join(ports, ", ") + `]`, secure.withProtocol("h1"), secure.withProtocol("h2")},
		{`percent: 5`, trustedProxy.with("X-Forwarded-For", "192.0.2.22"), usClientProbe},
		{`not: {percent: 5}`, usClientProbe, trustedProxy.with("X-Forwarded-For", "192.0.2.22")},
		{`not: {cookies: [stable]}`, memberA, memberB.with("Cookie", "stable=1")},
		{`not: {countries: [US]}`, germanClientProbe, usClientProbe},
	} {
		path := fmt.Sprint("/when/", i)
		s.host.add(`rules: [{when: {path: [%s], %s}, request: {set: {X-Rule: "yes"}}}]`, path, c.when)
		s.probe(comboResource{path: path, reads: readsHeader("X-Rule"), expectedVariant: wasChosen}, chosen(c.yes), c.no)
	}
	s.host.add(`cache: {key: {query: {deny: [beta]}}}`)

	beta := chosen(memberA.with("X-Beta", "1"))
	rule := func(path, settings string) {
		s.host.add(`rules: [{when: {path: [%s], headers: [X-Beta]}, %s}]`, path, settings)
	}
	other := s.startServer(d, func(w http.ResponseWriter, r *http.Request, got *comboRequest) {
		got.query = "rule=yes"
		s.serveResource(w, r, got)
	})
	rule("/origin", "origin: "+s.addOrigin("beta", other))
	rule("/rewrite", `rewrite: {to: "/rewrite?rule=yes"}`)
	for _, path := range []string{"/origin", "/rewrite"} {
		s.probe(comboResource{path: path, reads: readsParameter("rule"), expectedVariant: wasChosen}, beta, memberB)
	}
	rule("/ttl", `cache: {freshness: [{lifetime: 1h, force: true}]}`)
	s.probe(comboResource{path: "/ttl", reads: readsHeader("Visitor"), header: []string{"Cache-Control", "no-cache"}}, beta, memberB)
	rule("/bypass", `cache: {bypass: true}`)
	s.probe(comboResource{path: "/bypass", reads: readsHeader("X-Chosen")}, beta, memberB)

	for _, name := range []string{"A", "B"} {
		s.host.add(`rules: [{when: {path: [/two], headers: [X-%s]}, request: {set: {X-Rule-%[1]s: "1"}}}]`, name)
	}
	s.probe(comboResource{path: "/two", reads: readsAll(readsHeader("X-Rule-A"), readsHeader("X-Rule-B")),
		expectedVariant: func(v *comboVisit) string { return v.header.Get("X-A") + "|" + v.header.Get("X-B") + "|" }},
		memberA.with("X-A", "1"), memberB.with("X-B", "1"), memberA.with("X-A", "1").with("X-B", "1"), guestC)

	for i, settings := range []string{`access: {users: ` + comboUsersYAML() + `}`, `access: {allow: [` + officeNetwork + `0/24]}`, `access: {deny: [` + guestNetwork + `0/24]}`} {
		path, needs := fmt.Sprint("/draft/", i), []rights{passwordRight, addressRight, addressRight}[i]
		rule(path, settings)
		s.probe(comboResource{path: path, reads: readsHeader("X-Beta"), variantRights: needs},
			beta.withEdit(func(v *comboVisit) { v.requiredRights = needs }), guestC, guestC.with("X-Beta", "1").expectRefusal())
	}
}

// probeCompressedCopiesAndSlices covers the objects that are stored with a response: compressed copies
// and slices. A page with no-cache is replaced under the same key.
func probeCompressedCopiesAndSlices(d dice, s *comboSite) {
	const start, end = "bytes=0-299", "bytes=1048000-1048999"
	s.host.add(`cache: {max_bytes: 1MiB}`) // so that the videos are sliced
	s.configurePath(d.withPercentChance(50), "/keyed/*", `cache: {key: {headers: [Visitor]}}`)
	for _, c := range [][]string{{"/keyed"}, {"/varying", "Vary", "Visitor"}, {"/replaced", "Cache-Control", "no-cache"}, {"/private", "Cache-Control", "private, max-age=3600"}} {
		page := comboResource{path: c[0] + "/page", header: c[1:], size: 3000, reads: readsHeader("Visitor"), requireExactVariant: true}
		page.beforeProbes = func(s *comboScenario) {
			for _, p := range []comboProbe{memberA, memberB} {
				for _, coding := range []string{"gzip", "gzip", "br", "gzip", "identity"} {
					s.send(p.with("Accept-Encoding", coding))
				}
			}
		}
		video := comboResource{path: c[0] + "/video", header: append([]string{"Content-Type", "video/mp4"}, c[1:]...), size: 1_100_000, reads: page.reads, requireExactVariant: true}
		video.beforeProbes = sendInOrder(memberA.with("Range", start), memberA.with("Range", end), memberB.with("Range", start), memberB.with("Range", end))
		s.serve(page, video)
	}
	s.configurePath(d.withPercentChance(50), "/reloaded", `cache: {request_directives: true}`)
	s.serve(comboResource{path: "/reloaded", header: []string{"Content-Type", "video/mp4"}, size: 1_100_000, reads: readsHeader("Visitor"), requireExactVariant: true,
		beforeProbes: sendInOrder(memberA.with("Range", end), memberB.with("Range", start).with("Cache-Control", "no-cache"), memberB.with("Range", end))})
	// The ETag is the same for all visitors, but the end of a member's download is personal.
	stamped := comboResource{path: "/stamped", header: []string{"Content-Type", "video/mp4", "ETag", `"1"`}, size: 1_100_000, mayAbort: true, reads: readsSession,
		beforeProbes: sendInOrder(guestC.with("Range", "bytes=0-299"), sessionA.with("Range", "bytes=-300"), guestC.with("Range", "bytes=-300"))}
	unmarked := stamped
	unmarked.path, unmarked.header = "/unmarked", slices.Concat(stamped.header, bothValidatorHeaders)
	stamped.respond = sendWithMemberHeaders("Cache-Control", "private")
	s.serve(stamped, unmarked)
}

func probeGraphQL(d dice, s *comboSite) {
	s.host.add(`graphql: true, cache: {freshness: [{lifetime: 1h}], key: {cookies: [plan]}}`)
	header := []string{"Content-Type", "application/json", "Cache-Control", ""}
	post := func(p comboProbe, body string) comboProbe {
		return p.withMethod("POST", body).with("Content-Type", "application/json")
	}
	var bodies []comboProbe
	for _, body := range []string{`"{a}"`, `"{b}"`, `"{a(x: \"b c\")}"`, `"{a(x: \"b  c\")}"`, `"{a}", "variables": {"id": 1}`, `"{a}", "variables": {"id": 2}`,
		`"query A {a} query B {b}", "operationName": "A"`, `"query A {a} query B {b}", "operationName": "B"`, `"{a}", "extensions": {"user": 1}`} {
		bodies = append(bodies, post(memberA, `{"query": `+body+`}`))
	}
	s.probe(comboResource{path: "/post", header: header, reads: func(r *comboRequest) string { return r.body }}, bodies...)
	s.probe(comboResource{path: "/get", header: header, reads: readsAll(readsParameter("query"), readsParameter("variables"), readsParameter("shop"))},
		probesForQueries("query=%7Ba%7D", "query=%7Bb%7D", "query=%7Ba%7D&variables=%7B%22id%22:1%7D", "query=%7Ba%7D&shop=1")...)
	for path, send := range map[string]func(comboProbe) comboProbe{
		"/posted": func(p comboProbe) comboProbe { return post(p, `{"query": "{a}"}`) },
		"/named":  func(p comboProbe) comboProbe { return p.withQuery("queryId=a") },
	} {
		s.probe(comboResource{path: path, header: header, reads: readsAll(readsHeader("Cookie"), readsHeader("Origin"), readsHeader("Authorization"))},
			send(sessionA), send(memberB.with("Cookie", "$")), send(memberA.with("Cookie", "plan=$")), send(memberB.with("Authorization", "Bearer $")),
			send(memberA.with("Origin", "https://app.test")), send(guestC))
	}
	mutation := `{"query": "mutation {like}"}`
	s.probe(personalPage("/mutation", header...), post(memberA, mutation), post(memberB, mutation))
	s.probe(comboResource{path: "/errors", header: header, respond: func(w http.ResponseWriter, r *http.Request, _ *comboDocument) {
		fmt.Fprintf(w, `{"errors": [{"message": "not for %s"}], "data": {}}`, r.Header.Get("Visitor"))
	}, status: http.StatusOK}, post(memberA, `{"query": "{a}"}`), post(memberB, `{"query": "{a}"}`))
}

func probeEvents(d dice, s *comboSite) {
	s.host.add(`events: {share: true}, cache: {key: {headers: [X-Tenant]}, no_store_headers: [X-Logged-In]}`)
	stream := func(r comboResource, a, b comboProbe) {
		r.respond, r.requireExactVariant = sendEventStream, true
		r.beforeProbes = func(s *comboScenario) {
			s.sendWhileLeaderInFlight(a.with("Accept", "text/event-stream"), func() {}, b.with("Accept", "text/event-stream"))
		}
		s.serve(r)
	}
	for _, name := range []string{"Cookie", "Authorization", "X-Tenant"} {
		stream(comboResource{path: "/" + strings.ToLower(name), reads: readsHeader(name)}, memberA.with(name, "a=$"), guestC)
	}
	for i, header := range [][]string{{"Cache-Control", "private"}, {"Set-Cookie", "a=b"}, {"X-Logged-In", "1"}, {"Vary", "Visitor"}, {"Vary", "Forwarded"}} {
		stream(comboResource{path: fmt.Sprint("/marked/", i), header: header, reads: readsHeader("Visitor")}, memberA, memberB)
	}
	s.probe(comboResource{path: "/unasked", reads: readsHeader("Visitor"), respond: sendEventStream}, memberA, memberB)
}
