package e2e

// Probes for each rule that keeps a response from being stored or reused.

import (
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"
)

var storageFixedConfigSites = []fixedConfigSite{
	{"marked", onApplication, probeDeclaredPersonalPages},
	{"forced", onApplication, func(d dice, s *comboSite) {
		s.host.add(`cache: {freshness: [{lifetime: 1h, force: true, cache_control: "public, max-age=600"}]}`)
		probeDeclaredPersonalPages(d, s)
	}},
	{"unmarked", onApplication, probeUndeclaredPersonalPages},
	{"stale", onApplication, func(d dice, s *comboSite) {
		s.host.add(serveStaleSettings)
		probeUndeclaredPersonalPages(d, s)
		probeExpiry(d, s)
	}},
	{"outage", onApplication, probeOutages},
	{"static", onApplication, probeStaticFiles},
	{"freshness", onApplication, probeFreshnessRules},
	{"everything", onApplication, probeCacheEverything},
	{"updates", onApplication, probeStoredResponseUpdates},
	{"fallback", onApplication, func(d dice, s *comboSite) { probeFallbackResponses(d, s, "") }},
	{"error-page", onApplication, func(d dice, s *comboSite) { probeFallbackResponses(d, s, ", status: 404") }},
	{"try", onApplication, probeTrySetting},
	{"copies", onApplication, probeCopiesOfAFile},
	{"s3-server", onApplication, probeS3Server},
	{"range-faults", onApplication, probeRangeFaults},
	{"checked", onApplication, probeCheckedRequests},
}

const (
	serveStaleSettings = `cache: {stale_while_revalidate: 1h, stale_if_error: 1h}`
	pastHTTPDate       = "Wed, 01 Jan 2025 00:00:00 GMT"
)

// Response headers of applications that ignore caching.
var (
	etagOnlyHeaders         = []string{"Cache-Control", ""}
	lastModifiedOnlyHeaders = []string{"Cache-Control", "", "ETag", "", "Last-Modified", pastHTTPDate}
	bothValidatorHeaders    = []string{"Cache-Control", "", "Last-Modified", pastHTTPDate}
)

// personalPage returns a page that differs for each visitor, and must not be stored.
func personalPage(path string, header ...string) comboResource {
	return comboResource{path: path, header: header, reads: readsHeader("Visitor"), unstorable: true}
}

// undeclaredPersonalPage returns a page that depends on the cookies without declaring it. A member may
// get a guest's version.
func undeclaredPersonalPage(path string, header []string) comboResource {
	return comboResource{path: path, header: header, reads: readsHeader("Cookie"), looksStatic: slices.Contains(header, "Last-Modified")}
}

func probeDeclaredPersonalPages(d dice, s *comboSite) {
	s.recordFeature("early hints")
	s.host.add(`cache: {no_store_headers: [X-Admin, X-Logged-In]}`)
	for i, header := range [][]string{
		{"Cache-Control", "private, max-age=3600"},
		{"Cache-Control", "max-age=3600, no-store"},
		{"Cache-Control", "public, s-maxage=3600, PRIVATE"},
		{"Cache-Control", `max-age=3600, private="X-Name"`},
		{"Cache-Control", "public, max-age=3600\nprivate"},
		{"CDN-Cache-Control", "max-age=3600, private"},
		{"CDN-Cache-Control", "max-age=3600, no-store"},
		{"CDN-Cache-Control", `max-age=3600, private="X-Name"`},
		{"CDN-Cache-Control", "not valid!", "Cache-Control", "private, max-age=3600"},
		{"Surrogate-Control", "max-age=3600, no-store"},
		{"Surrogate-Control", "max-age=3600, private"},
		{"Surrogate-Control", `content="ESI/1.0"`, "Cache-Control", "private, max-age=3600"},
		{"Set-Cookie", "session=$variant"},
		{"Set-Cookie", "session=$variant", "Cache-Control", "public, s-maxage=3600"},
		{"X-Logged-In", "1", "Cache-Control", "public, max-age=3600"},
		{"Vary", "*"},
		{"Cache-Control", "max-age=3600; private"},
		{"CDN-Cache-Control", "No-Store"},
		{"Surrogate-Control", "max-age=3600; no-store"},
		{"Vary", "Accept-Encoding; *"},
	} {
		page := personalPage(fmt.Sprint("/marked/", i), header...)
		a := memberA
		if s.name == "forced" && header[0] == "Set-Cookie" {
			a = a.withEdit(func(v *comboVisit) { v.mustBePrivate = true })
		}
		s.probe(page, a, memberB)
	}
	for _, status := range []int{http.StatusMovedPermanently, http.StatusNotFound} {
		s.probe(comboResource{path: fmt.Sprint("/status/", status), status: status, reads: readsHeader("Visitor"),
			header: []string{"Cache-Control", "private, max-age=3600"}}, memberA, memberB)
	}
	s.probe(comboResource{path: "/public"}, memberA, memberB) // shared, but its early hints must not be
	s.probe(comboResource{path: "/home", reads: readsSession, respond: sendWithMemberHeaders("Cache-Control", "private, max-age=3600"), header: []string{"Vary", "Cookie"}},
		sessionA, guestC, sessionB)
	s.probe(comboResource{path: "/token", reads: readsHeader("Authorization")},
		memberA.with("Authorization", "Bearer $"), guestC, memberB.with("Authorization", basicCredentials("other", "other")))
	s.serve(comboResource{path: "/discreet", reads: readsHeader("Visitor"), beforeProbes: sendInOrder(memberA.with("Cache-Control", "no-store"), memberB)})
	s.configurePath(d.withPercentChance(50), "/api/*", `cache: {bypass: true}`)
	s.probe(personalPage("/api/me"), memberA, memberB)
	s.configurePath(d.withPercentChance(50), "/stripped", `cache: {strip_set_cookie: true}`)
	s.probe(comboResource{path: "/stripped", respond: func(w http.ResponseWriter, r *http.Request, doc *comboDocument) {
		w.Header().Set("Set-Cookie", "session="+r.Header.Get("Visitor"))
		sendDocument(w, r, doc)
	}}, memberA, memberB)
}

// probeCacheEverything checks that no rule shares a page behind Authorization, here or in a later cache, and that
// the browser TTL leaves a member's bypassed page private.
func probeCacheEverything(_ dice, s *comboSite) {
	s.host.add(`cache: {key: {only: true}, stale_while_revalidate: 1h, freshness: [{lifetime: 1h, force: true, ` +
		`ignore: [no-store, no-cache, private], cache_control: "public, max-age=600"}]}`)
	s.configurePath(true, "/account", `cache: {bypass: true}`)
	staysPrivate := func(v *comboVisit) { v.mustBePrivate = true }
	a := memberA.with("Authorization", "Bearer $").withEdit(staysPrivate)
	b := memberB.with("Authorization", "Bearer $").withEdit(staysPrivate)
	for i, header := range [][]string{
		{"Cache-Control", "no-store, no-cache, must-revalidate"},
		{"Cache-Control", "max-age=0, private, must-revalidate"},
		{"Cache-Control", "public, max-age=0"},
		{"Cache-Control", "public, max-age=0", "Age", "3600"},
		{"Cache-Control", "public", "Expires", "0"},
		{"Cache-Control", "s-maxage=0"},
		{"Cache-Control", "must-revalidate", "Last-Modified", pastHTTPDate},
	} {
		s.probe(comboResource{path: fmt.Sprint("/password/", i), header: header, reads: readsHeader("Authorization"),
			shouldFail: func(r *comboRequest) bool { return r.header.Get("Authorization") == "" },
			failStatus: http.StatusUnauthorized}, a, guestC, b)
	}
	s.probe(personalPage("/account", "Cache-Control", "no-store"), sessionA, sessionB)
}

func probeUndeclaredPersonalPages(_ dice, s *comboSite) {
	for i, header := range [][]string{
		etagOnlyHeaders, lastModifiedOnlyHeaders, bothValidatorHeaders,
		{"Cache-Control", "", "ETag", ""},
		{"Cache-Control", "public", "Last-Modified", pastHTTPDate},
		{"Cache-Control", "no-cache", "ETag", `"same"`},
		{"Cache-Control", "max-age=0", "ETag", "", "Last-Modified", pastHTTPDate},
		{"Cache-Control", "max-age=0, stale-while-revalidate=600"},
		{"Cache-Control", "", "Last-Modified", pastHTTPDate, "Vary", "Accept-Encoding"},
	} {
		page := undeclaredPersonalPage(fmt.Sprint("/account/", i), header)
		page.probes = []comboProbe{sessionA, sessionB, guestC}
		s.serve(page)
	}
	download := undeclaredPersonalPage("/download", bothValidatorHeaders)
	download.shouldFail, download.failStatus, download.failHeader, download.unstorable = lacksSession, http.StatusUnauthorized, []string{}, true
	s.probe(download, sessionA, guestC, sessionB)
	download.path, download.size, download.unstorable = "/video", 1_100_000, false
	download.beforeProbes = sendInOrder(sessionA.with("Range", "bytes=-300"), guestC.with("Range", "bytes=-300"))
	nameless := undeclaredPersonalPage("/nameless", bothValidatorHeaders)
	nameless.beforeProbes = sendInOrder(memberA.with("Cookie", "$"), guestC)
	s.serve(download, nameless)

	// Without cookies these may be stored, but only to be revalidated.
	for i, header := range [][]string{etagOnlyHeaders, {"Cache-Control", "max-age=0"}, {"Cache-Control", "no-cache, max-age=3600"}} {
		s.probe(comboResource{path: fmt.Sprint("/revalidated/", i), header: header, reads: readsHeader("Visitor")}, memberA, memberB)
	}
	for _, status := range []int{http.StatusFound, http.StatusUnauthorized, http.StatusForbidden, http.StatusInternalServerError} {
		s.probe(comboResource{path: fmt.Sprint("/status/", status), status: status, header: bothValidatorHeaders, reads: readsHeader("Visitor")}, memberA, memberB)
	}
	missing := undeclaredPersonalPage("/missing", bothValidatorHeaders)
	missing.status, missing.probes = http.StatusNotFound, []comboProbe{sessionA, guestC}
	s.serve(missing)
}

// expiredHeaders each forbid reuse without revalidation, even with serveStaleSettings.
var expiredHeaders = [][]string{
	{"Cache-Control", "max-age=60", "Age", "7200"},
	{"Cache-Control", "max-age=60", "Date", pastHTTPDate},
	{"Cache-Control", "max-age=60, must-revalidate", "Age", "61"},
	{"Cache-Control", "max-age=60, proxy-revalidate", "Age", "61"},
	{"Cache-Control", "max-age=3600, s-maxage=60", "Age", "61"},
	{"Cache-Control", "max-age=60, stale-while-revalidate=0, stale-if-error=0", "Age", "61"},
	{"Cache-Control", "max-age=3600, no-cache"},
	{"Cache-Control", "max-age=0", "Expires", "Thu, 01 Jan 2099 00:00:00 GMT"},
	{"Cache-Control", "", "Expires", "0", "Last-Modified", pastHTTPDate},
	{"CDN-Cache-Control", "max-age=0"},
	etagOnlyHeaders,
}

func probeExpiry(_ dice, s *comboSite) {
	for i, header := range expiredHeaders {
		s.serve(comboResource{path: fmt.Sprint("/expired/", i), header: header, reads: readsHeader("Visitor"),
			beforeProbes: sendInOrder(memberA, memberB.with("Cache-Control", "max-stale"))})
	}
}

func probeOutages(d dice, s *comboSite) {
	s.host.add(`cache: {stale_if_error: 1h}`)
	s.origin.add(`retries: {max: 0}`)
	outage := []comboProbe{memberB.with(outageHeader, "503"), guestC.with(outageHeader, "no response")}
	for i, header := range expiredHeaders {
		s.serve(comboResource{path: fmt.Sprint("/expired/", i), header: header, reads: readsHeader("Visitor"), beforeProbes: sendInOrder(memberA, outage[0], outage[1])})
	}
	for i, header := range [][]string{etagOnlyHeaders, lastModifiedOnlyHeaders, {"Cache-Control", "max-age=0, stale-if-error=600"}} {
		page := undeclaredPersonalPage(fmt.Sprint("/account/", i), header)
		page.beforeProbes = sendInOrder(sessionA, outage[0], outage[1])
		s.serve(page)
	}
	stale := []string{"Cache-Control", "max-age=60", "Age", "61"}
	s.serve(comboResource{path: "/news", header: stale, beforeProbes: func(s *comboScenario) {
		for _, protocol := range comboProtocols {
			s.send(memberA.withProtocol(protocol), outage[0].withProtocol(protocol))
		}
	}})
	// Each refusal causes a confirmation, which the origin accepts.
	s.serve(comboResource{path: "/refused", header: stale,
		beforeProbes: sendInOrder(guestC, memberA.with(outageHeader, "403"), outage[0], guestC.with(outageHeader, "403"), outage[1])})
	// The members' version is private, so only the guests' version may be served during the outage.
	s.serve(comboResource{path: "/home", header: stale, reads: readsSession, respond: sendWithMemberHeaders("Cache-Control", "private, max-age=60"),
		beforeProbes: sendInOrder(guestC, sessionA, outage[0])})
}

// probeStaticFiles requests files that lack Cache-Control, and sends cookies with every request.
func probeStaticFiles(_ dice, s *comboSite) {
	for i, header := range [][]string{lastModifiedOnlyHeaders, bothValidatorHeaders} {
		file := undeclaredPersonalPage(fmt.Sprint("/logo/", i), header)
		if file.reads = nil; i == 1 { // the guest fetch must omit everything that identifies a member
			file.reads = readsAll(readsHeader("Cookie"), readsHeader("X-Token"))
		}
		var fetched atomic.Bool
		file.respond = func(w http.ResponseWriter, r *http.Request, doc *comboDocument) {
			fetched.CompareAndSwap(false, r.Header.Get("Cookie") == "")
			sendDocument(w, r, doc)
		}
		file.beforeProbes = func(s *comboScenario) {
			s.send(sessionA.with("X-Token", "$"), sessionA.with("X-Token", "$"), sessionA.with("X-Token", "$"))
			if s.await("not fetched as a guest after three requests", fetched.Load) {
				s.await("not a hit after it was fetched as a guest", func() bool { return s.send(sessionB).isHit() })
			}
		}
		s.serve(file)
	}
	download := undeclaredPersonalPage("/download", bothValidatorHeaders)
	download.shouldFail, download.failStatus, download.failHeader, download.unstorable = lacksSession, http.StatusUnauthorized, []string{}, true
	download.beforeProbes = sendInOrder(slices.Repeat([]comboProbe{sessionA, sessionB}, 5)...)

	// Check 4 allows no guest fetch for these.
	var used atomic.Bool
	link := comboResource{path: "/one-time", header: bothValidatorHeaders, status: http.StatusGone, unstorable: true, beforeProbes: sendInOrder(sessionA, sessionA, sessionA),
		respond: func(w http.ResponseWriter, r *http.Request, doc *comboDocument) {
			if used.Swap(true) {
				w.WriteHeader(http.StatusGone)
			} else {
				sendDocument(w, r, doc)
			}
		}}
	s.serve(download, link)
	for i, header := range [][]string{etagOnlyHeaders, {"Cache-Control", "private", "Last-Modified", pastHTTPDate}, append([]string{"Set-Cookie", "a=b"}, bothValidatorHeaders...)} {
		page := personalPage(fmt.Sprint("/page/", i), header...)
		page.beforeProbes = func(s *comboScenario) {
			s.send(sessionA, sessionB, sessionA, sessionB)
			<-time.After(collapseWindow)
		}
		s.serve(page)
	}
}

// probeFreshnessRules requests personal pages that each freshness rule must not make shareable.
func probeFreshnessRules(d dice, s *comboSite) {
	for i, c := range []struct {
		rule   string
		header []string
		status int
	}{
		{`lifetime: 1h, types: ["image/*", text/css]`, etagOnlyHeaders, 0},
		{`lifetime: 1h, status: [404, 3xx]`, etagOnlyHeaders, 0},
		{`lifetime: 1h`, etagOnlyHeaders, http.StatusForbidden},
		{`lifetime: 1h, status: [4xx]`, etagOnlyHeaders, http.StatusForbidden},
		{`lifetime: 1h`, []string{"Cache-Control", "max-age=0"}, 0},
		{`lifetime: 1h`, []string{"Cache-Control", "no-cache"}, 0},
		{`lifetime: 0s, force: true`, nil, 0},
		{`max: 1h`, etagOnlyHeaders, 0},
		{`cache_control: max-age=600`, etagOnlyHeaders, 0},
		{`lifetime: 1h, ignore: [no-cache, no-store, vary]`, []string{"Cache-Control", "private"}, 0},
		{`lifetime: 1h, ignore: [no-cache, private, vary]`, []string{"Cache-Control", "no-store"}, 0},
		{`lifetime: 1h, ignore: [no-cache, no-store, private]`, []string{"Vary", "Visitor"}, 0},
		{`lifetime: 1h, ignore: [no-cache, no-store, private, vary]`, []string{"Set-Cookie", "session=$variant"}, 0},
	} {
		path := fmt.Sprint("/rule/", i)
		s.configurePath(d.withPercentChance(50), path, `cache: {freshness: [{`+c.rule+`}]}`)
		s.serve(comboResource{path: path, header: c.header, status: c.status, reads: readsHeader("Visitor"), beforeProbes: sendInOrder(memberA, memberB, sessionA, guestC)})
	}
	s.configurePath(d.withPercentChance(50), "/untargeted", `cache: {targets: []}`)
	s.probe(personalPage("/untargeted", "Cache-Control", "private", "CDN-Cache-Control", "max-age=3600"), memberA, memberB)
}

// probeStoredResponseUpdates covers the responses that change or replace a stored one: 304, HEAD and
// POST.
func probeStoredResponseUpdates(_ dice, s *comboSite) {
	const fresh = "max-age=3600"
	s.host.add(`cache: {no_store_headers: [X-Logged-In]}`)
	for i, update := range [][]string{
		{"Set-Cookie", "session=$variant", "Cache-Control", fresh},
		{"X-Name", "$variant", "Cache-Control", "private, " + fresh},
		{"X-Name", "$variant", "Cache-Control", "no-store, " + fresh},
		{"X-Name", "$variant", "Cache-Control", fresh, "Vary", "Visitor"},
		{"X-Logged-In", "$variant", "Cache-Control", fresh},
	} {
		s.probe(comboResource{path: fmt.Sprint("/renewed/", i), header: []string{"Cache-Control", "no-cache"}, respond: sendWith304(update...)}, memberA, memberB, guestC)
		s.serve(comboResource{path: fmt.Sprint("/head/", i), respond: sendWith304(update...), beforeProbes: sendInOrder(memberA, asForwardedHEAD(memberB), guestC)})
	}
	s.serve(comboResource{path: "/head/token", respond: sendWith304("X-Name", "$variant"), beforeProbes: sendInOrder(guestC, memberA.withMethod("HEAD", "").with("Authorization", "Bearer $"), guestC)},
		comboResource{path: "/renewed/unmarked", header: etagOnlyHeaders, respond: sendWith304("X-Name", "$variant", "Last-Modified", pastHTTPDate), looksStatic: true,
			beforeProbes: sendInOrder(guestC, sessionA, guestC)})

	// This origin responds with 304 to any If-None-Match, but with the correct ETag.
	s.serve(comboResource{path: "/careless", header: []string{"Cache-Control", "no-cache"}, reads: readsHeader("Visitor"), beforeProbes: sendInOrder(memberA, memberB),
		respond: func(w http.ResponseWriter, r *http.Request, doc *comboDocument) {
			if r.Header.Get("If-None-Match") != "" {
				w.WriteHeader(http.StatusNotModified)
			} else {
				sendDocument(w, r, doc)
			}
		}})

	post := memberA.withMethod("POST", "a")
	for i, c := range []struct {
		write  comboProbe
		header []string
	}{
		{post, []string{"Content-Location", ""}},
		{post, []string{"Content-Location", "/other"}},
		{post, []string{"Content-Location", "//other.test/form/2"}},
		{post, []string{"Cache-Control", "private, " + fresh}},
		{post, []string{"Set-Cookie", "session=$variant"}},
		{post, []string{"Vary", "Visitor"}},
		{post, bothValidatorHeaders},
		{post.with("Authorization", "Bearer $"), nil},
		{memberA.withMethod("PUT", "a"), nil},
		{memberA.withMethod("DELETE", ""), nil},
		{memberA.withMethod("OPTIONS", ""), nil},
	} {
		path := fmt.Sprint("/form/", i)
		s.serve(comboResource{path: path, header: append([]string{"Content-Location", path}, c.header...), reads: readsHeader("Visitor"), beforeProbes: sendInOrder(c.write, memberB)})
	}
	s.serve(comboResource{path: "/read", reads: func(r *comboRequest) string { return r.method }, requireExactVariant: true,
		beforeProbes: sendInOrder(memberA, memberB.withMethod("POST", ""), memberA, memberB.withMethod("OPTIONS", ""))})
}

// addPagesThatFailForGuests adds pages that fail for guests. Neither the error nor the response that
// replaces it may be stored.
func (s *comboSite) addPagesThatFailForGuests(status int, more ...[]string) {
	s.host.add(`cache: {no_store_headers: [X-Logged-In]}`)
	const fresh = "max-age=3600"
	for i, header := range append(more, nil,
		[]string{"Cache-Control", "no-store, " + fresh},
		[]string{"Cache-Control", fresh, "CDN-Cache-Control", "private"},
		[]string{"Cache-Control", fresh, "Set-Cookie", "a=b"},
		[]string{"Cache-Control", fresh, "X-Logged-In", "0"},
		[]string{"Cache-Control", fresh, "Vary", "Cookie"},
	) {
		page := comboResource{path: fmt.Sprintf("/members/%d/%d", status, i), header: []string{"Cache-Control", "private"}, reads: readsSession,
			shouldFail: lacksSession, failStatus: status, failHeader: header, beforeProbes: sendInOrder(guestC, sessionA)}
		s.serve(page)
	}
}

func probeFallbackResponses(d dice, s *comboSite, status string) {
	other := s.startServer(d, func(w http.ResponseWriter, r *http.Request, got *comboRequest) {
		if newDice(s.round.seed, got.path).withPercentChance(50) {
			w.Header().Set("CDN-Cache-Control", "max-age=3600")
		}
		s.serveFallback(w, r, got)
	})
	s.host.add(`fallback: {statuses: [403, 404, 500], origins: [%s]%s}`, s.addOrigin("other", other), status)
	s.addPagesThatFailForGuests(http.StatusForbidden, []string{}, []string{"Cache-Control", "no-cache"})
	s.serve(comboResource{path: "/fragile", shouldFail: lacksSession, failStatus: http.StatusInternalServerError, failHeader: []string{}, beforeProbes: sendInOrder(guestC, sessionA)})
}

func probeTrySetting(_ dice, s *comboSite) {
	s.origin.add(`try: ["{path}", %s]`, startPage.path)
	s.addPagesThatFailForGuests(http.StatusNotFound)
}

// probeS3Server sends signed requests and presigned links, which only the origin can check.
func probeS3Server(_ dice, s *comboSite) {
	s.host.add(serveStaleSettings)
	const signature = "AWS4-HMAC-SHA256 Credential=$, SignedHeaders=host;if-none-match;range, Signature=0a"
	a := memberA.with("Authorization", signature)
	b := memberB.with("Authorization", signature).with("If-None-Match", `"other"`).with("Range", "bytes=0-")
	readsSigned := readsAll(readsHeader("Authorization"), readsHeader("If-None-Match"), readsHeader("Range"))
	public := []string{"Cache-Control", "public, max-age=3600"}
	s.probe(comboResource{path: "/object", header: public, reads: readsSigned}, a, guestC, b)

	link := personalPage("/presigned", bothValidatorHeaders...)
	const query = "X-Amz-Expires=60&X-Amz-Signature=0a"
	s.probe(link, memberA.withQuery(query), memberB.withQuery(query), sessionA.withQuery(query))
}
