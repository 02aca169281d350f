package e2e

// Features of the combination test: affinity, renewed logins, no_store_headers, tunnels and message streams.

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"
)

const affinityPrefix = "pin_site"

// addAffinity enables cookie affinity. The origin has only one endpoint, so a valid cookie is never
// replaced.
func addAffinity(_ dice, s *comboSite) {
	s.origin.add(`affinity: {cookie: pin_%s}`, s.name)
	s.affinityCookie = fmt.Sprintf("pin_%s=%016x", s.name, xxh3.HashString(must(url.Parse(s.origin["url"].(string))).Host))
}

func (v *comboVisit) addAffinityCookie() {
	if v.site.affinityCookie != "" && v.visits%2 == 0 {
		v.header.Set("Cookie", strings.TrimSuffix(v.site.affinityCookie+"; "+v.header.Get("Cookie"), "; "))
	}
}

// checkAffinityCookie detects an affinity cookie that was not issued for this request.
func (v *comboVisit) checkAffinityCookie(got *comboResponse, head string) string {
	switch status := fmt.Sprint(got.Header["Cache-Status"]); {
	case !strings.Contains(head, affinityPrefix):
	case strings.Contains(v.header.Get("Cookie"), affinityPrefix):
		return "an affinity cookie for a visitor who has one"
	case strings.Contains(status, "; hit"), strings.Contains(status, "; collapsed"):
		return "an affinity cookie on a shared response"
	}
	return ""
}

func addHeaderAffinity(_ dice, s *comboSite) {
	if s.affinityCookie == "" {
		s.origin.add(`affinity: {header: Visitor}`)
	}
}

const renewalCookiePrefix = "renewed="

// renewalCookieFor returns the cookie that the login service sets, which contains the request's ID.
// Half of the requests get none.
func renewalCookieFor(r *comboRequest) string {
	if id := r.header.Get("User-Agent"); xxh3.HashString(id)%2 == 0 {
		return renewalCookiePrefix + id
	}
	return ""
}

// checkRenewalCookie detects a login service's cookie that is lost, reused or cacheable downstream.
func (v *comboVisit) checkRenewalCookie(got *comboResponse, head string) string {
	switch own, n := renewalCookieFor(&v.comboRequest), strings.Count(head, renewalCookiePrefix); {
	case n == 0 && own != "" && v.requiredRights.include(loginRight) && v.resourceExists() && got.successful():
		return "no renewed cookie"
	case n == 0:
	case n > 1 || !slices.Contains(got.Header["Set-Cookie"], own):
		return "another request's renewed cookie"
	case !unshareableDirectives.MatchString(fmt.Sprint(got.Header["Cache-Control"])):
		return "Cache-Control allows sharing of a renewed cookie"
	}
	return ""
}

// addNoStoreHeaders adds pages with a TTL that only a header marks as personal.
func addNoStoreHeaders(d dice, s *comboSite) {
	s.host.add(`cache: {no_store_headers: [X-Logged-In]}`)
	s.serve(comboResource{path: "/dashboard", header: []string{"X-Logged-In", "1"}, size: oneOf(d, 0, 40_000),
		reads: readsHeader("Visitor"), requireExactVariant: true, unstorable: true},
		comboResource{path: "/forum", reads: readsSession, respond: func(w http.ResponseWriter, r *http.Request, doc *comboDocument) {
			if doc.variant != "" {
				w.Header().Set("X-Logged-In", "")
			}
			sendDocument(w, r, doc)
		}})
	if s.hasFeature("shared events") {
		s.serve(comboResource{path: "/events/alerts", header: []string{"X-Logged-In", "1"}, reads: readsHeader("Visitor"), unstorable: true,
			respond: sendEventStream, prepareRequest: func(_ dice, v *comboVisit) { v.header.Set("Accept", "text/event-stream") }})
	}
}

// addTunnel adds a personal page that HTTP/1.1 visitors receive through a tunnel, and a public
// page whose tunnel is protected.
func addTunnel(d dice, s *comboSite) {
	if s.origin["protocol"] == "h2" || s.hasFeature("fallback") { // that server may not speak HTTP/1.1
		return
	}
	s.configurePath(d.withPercentChance(50), "/tunnel", `upgrade: [document]`)
	s.serve(comboResource{
		path: "/tunnel", header: []string{"Cache-Control", "private"}, reads: readsHeader("Visitor"), requireExactVariant: true, unstorable: true,
		respond:        sendThroughTunnel,
		prepareRequest: func(d dice, v *comboVisit) { v.offerTunnel(d) },
	})
	check, settings := s.chooseAccessCheck(d, allRights)
	s.configurePath(d.withPercentChance(50), "/console", `upgrade: [document]`)
	s.host.add(`rules: [{when: {path: [/console], headers: [Upgrade]}, %s}]`, settings)
	s.serve(comboResource{path: "/console", reads: readsHeader("Upgrade"), variantRights: check.requiredRights, respond: sendThroughTunnel,
		prepareRequest: func(d dice, v *comboVisit) {
			if v.offerTunnel(d) {
				v.requiredRights |= check.requiredRights
			}
		}})
}

// offerTunnel adds an Upgrade header. It returns false instead if the client's HTTP version does not
// support one.
func (v *comboVisit) offerTunnel(d dice) bool {
	if !strings.HasPrefix(v.client.name, "h1") {
		return false
	}
	v.header.Set("Connection", "Upgrade")
	v.header.Set("Upgrade", oneOf(d, "document", "h2c, document"))
	return true
}

func sendThroughTunnel(w http.ResponseWriter, r *http.Request, doc *comboDocument) {
	if r.Method != http.MethodGet || r.Header.Get("Upgrade") != "document" {
		sendDocument(w, r, doc)
	} else if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
		defer conn.Close()
		doc.site.round.coverage.get("tunnel").Add(1)
		fmt.Fprint(conn, "HTTP/1.1 101 \r\nConnection: Upgrade\r\nUpgrade: document\r\nCache-Control: private\r\n\r\n", doc.body)
	}
}

func addMessageStreams(_ dice, s *comboSite) {
	s.serve(comboResource{path: "/export", header: []string{"Content-Type", "application/x-ndjson"}, size: 10_000, respond: sendWithTrailer},
		comboResource{path: "/feed", header: []string{"Content-Type", "application/x-ndjson", "Cache-Control", "private"}, size: 10_000,
			respond: sendWithTrailer, reads: readsHeader("Visitor"), requireExactVariant: true, unstorable: true})
}
