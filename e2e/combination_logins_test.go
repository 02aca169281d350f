package e2e

// Probes for an application whose guests get other content than its members, and for its purges.

import (
	"net/http"
	"strings"
	"sync/atomic"
)

var loginFixedConfigSites = []fixedConfigSite{
	{"guest-content", onApplication, probeGuestContent},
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
