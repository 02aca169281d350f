package e2e

// Probes for an application whose guests get other content than its members, and for its purges.

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
)

var loginFixedConfigSites = []fixedConfigSite{
	{"guest-content", onApplication, probeGuestContent},
	{"members-pages", onApplication, probeMembersPages},
	{"mixed-folder", onApplication, probeMixedFolder},
	{"credentials", onApplication, probeCredentials},
	{"credentials-forced", onApplication, func(d dice, s *comboSite) {
		s.host.add(`cache: {freshness: [{lifetime: 1h, force: true, status: [200, 302], ` +
			`ignore: [no-cache, no-store, private]}]}`)
		probeCredentials(d, s)
	}},
	{"withdrawn", onApplication, probeWithdrawnPage},
	{"relayed-purge", onApplication, probeRelayedPurge},
}

// readsMembership gives guests a variant that is long enough to change the body's size.
func readsMembership(r *comboRequest) string {
	if lacksSession(r) {
		return strings.Repeat("please log in ", 5)
	}
	return "members"
}

// probeGuestContent checks that members get neither the guests' login page, nor a placeholder from a guest fetch.
func probeGuestContent(_ dice, s *comboSite) {
	s.probe(comboResource{path: "/members", header: append([]string{"Content-Type", "text/html"}, bothValidatorHeaders...), reads: readsMembership},
		guestC, sessionA, guestC, sessionB)
	var fetched atomic.Bool
	s.probe(comboResource{path: "/photo", header: bothValidatorHeaders, reads: readsMembership, looksStatic: true,
		respond: func(w http.ResponseWriter, r *http.Request, doc *comboDocument) {
			fetched.CompareAndSwap(false, r.Header.Get("Cookie") == "")
			sendDocument(w, r, doc)
		},
		beforeProbes: func(s *comboScenario) {
			s.send(sessionA, sessionA, sessionA)
			s.await("not fetched as a guest after three requests", fetched.Load)
			s.send(sessionB, sessionA)
		}})
}

// sharingRows has responses for each row of the table in docs/reference/http-caching.md, with the credentials whose response
// everybody may get. The default is text with a plain max-age.
var sharingRows = []struct {
	header []string
	status int
	shares string
}{
	{header: []string{"Cache-Control", "private, s-maxage=3600"}},
	{header: []string{"Cache-Control", "no-store, s-maxage=3600"}},
	{header: []string{"Cache-Control", "s-maxage=3600", "X-Nextjs-Prerender", "1"}},
	{header: []string{"Cache-Control", "s-maxage=3600", "X-Nextjs-Cache", "HIT"}},
	{header: []string{"Cache-Control", "no-cache, max-age=3600", "Content-Type", "image/png"}},
	{header: []string{"Cache-Control", "public, max-age=0"}},
	{header: []string{"Cache-Control", "public, max-age=3600"}, shares: "Cookie X-Api-Key"},
	{header: []string{"Cache-Control", "s-maxage=3600"}, shares: "Cookie X-Api-Key"},
	{header: []string{"CDN-Cache-Control", "max-age=3600"}, shares: "Cookie X-Api-Key"},
	{},
	{header: []string{"Content-Type", "text/html"}},
	{header: []string{"Content-Type", "application/json"}},
	{header: []string{"Content-Type", "text/csv"}},
	{header: []string{"Content-Type", "application/pdf"}},
	{header: []string{"Content-Type", "image/png", "Content-Disposition", "attachment"}},
	{header: []string{"Content-Type", "image/png", "Location", "/$variant"}, status: http.StatusFound},
	{header: []string{"Content-Type", "image/png"}},
	{header: []string{"Content-Type", "image/png", "Cache-Control", "public"}},
	{header: []string{"Content-Type", "image/png", "Cache-Control", ""}},
}

// probeCredentials checks that the response to a credential is shared at once if the origin permits that. Otherwise
// it depends on the credential, and nobody else may get it.
func probeCredentials(d dice, s *comboSite) {
	s.addPlainTTLResponses(d, "")
	for i, row := range sharingRows {
		for _, name := range []string{"Cookie", "X-Api-Key"} {
			page := comboResource{path: fmt.Sprintf("/row/%d/%s", i, name), header: row.header, status: row.status}
			a, b := memberA.with(name, "session=$"), memberB.with(name, "session=$")
			if !strings.Contains(row.shares, name) {
				page.reads = readsHeader(name)
				page.probes = []comboProbe{a, b, a, guestC}
			} else {
				page.respond = func(w http.ResponseWriter, r *http.Request, doc *comboDocument) {
					if r.Header.Get("Edge-Guest-Fetch") != "" {
						s.round.oracle.addFinding(comboFinding{s, checkExactlyOnce, page.path + ": a guest fetch", ""})
					}
					sendDocument(w, r, doc)
				}
				page.beforeProbes = func(s *comboScenario) {
					s.send(a, b)
					s.await("not a hit for members", func() bool { return s.send(a).isHit() })
				}
			}
			s.serve(page)
		}
	}
}

// probeWithdrawnPage checks that a stale page does not return in an outage after the origin has refused it.
func probeWithdrawnPage(_ dice, s *comboSite) {
	s.host.add(`cache: {stale_if_error: 1h}`)
	s.serve(comboResource{path: "/post", beforeProbes: func(s *comboScenario) {
		s.await("not a hit", func() bool { // the first line may be another node's miss
			return s.send(guestC).isHit()
		})
		s.purgeBy("soft purge") // from now on, the oracle rejects the stored version
		s.send(guestC.with(outageHeader, "404"), guestC.with(outageHeader, "503"))
	}})
}

// probeRelayedPurge sends a visitor's PURGE through an untrusted proxy whose own address may purge.
func probeRelayedPurge(_ dice, s *comboSite) {
	s.host.add(`purge_from: [127.0.0.1]`)
	s.serve(comboResource{path: "/page", beforeProbes: func(scenario *comboScenario) {
		for _, header := range []string{"X-Forwarded-For: 192.0.2.1", "Forwarded: for=192.0.2.1"} {
			request := "PURGE /page\nHost: " + s.hostname() + "\n" + header
			if resp, _ := s.round.nodes[scenario.nodeIndex].send(s.round.t, request); resp.StatusCode != http.StatusForbidden {
				s.round.oracle.addFinding(comboFinding{s, checkAccess, "a relayed PURGE got " + resp.Status + ", want 403", request})
			}
		}
	}})
}
