package e2e

// A round of the combination test for spare handlers. The other rounds never use up their handlers.

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
)

// runSpareHandlers requests protected bodies that are too large for inline hits, while the origin's whole
// share of the handlers waits for it. Stored ones must be served. Those that need a fetch or a check of a
// password must get 503.
func runSpareHandlers(t *testing.T, program string) {
	const seed = 3 // one node
	const handlers, originShare = 64, 57
	t.Run("spare handlers", func(t *testing.T) {
		r := newComboRound(t, seed, new(counterMap))
		r.addNodes(program)
		r.nodeSettings[0].add(`server: {limits: {handlers: %d}}`, handlers)
		r.fixedConfigSites = []*comboSite{newSpareSite(r)}
		defer r.report()
		r.startNodes()
		r.oracle.visitors = newComboVisitors(t, r.nodes)
		scenarios := r.probeScenarios()
		slow, protected := scenarios[0], scenarios[1:]
		for _, s := range protected {
			for _, protocol := range comboProtocols {
				s.await("no hit", func() bool { return s.send(memberA.withProtocol(protocol)).isHit() })
			}
		}
		release := sync.OnceFunc(slow.holdHandlers(originShare))
		defer release()
		for _, s := range protected {
			for _, protocol := range comboProtocols {
				s.probeSpares(protocol)
			}
			s.purgeBy("tag purge")
			s.wantNoHandler(memberA)
		}
		release()
		r.checkNodes()
	})
}

// newSpareSite returns a site with a slow resource, and then a large one behind each access check.
func newSpareSite(r *comboRound) *comboSite {
	s := newComboSite(r, "spares", onApplication)
	s.normalisePath = pathNormalisers[0].read
	s.origin = s.startServer(newDice(r.seed, s.name), s.serveResource)
	s.host.add(`origin: %s`, s.addOrigin("web", s.origin))
	s.probe(comboResource{path: "/slow"})
	for _, check := range []struct {
		name  string
		needs rights
	}{{"users", passwordRight}, {"signed", signatureRight}} {
		s.configurePath(false, "/"+check.name+"/*", s.accessCheckSettings(check.name))
		s.probe(comboResource{path: fmt.Sprintf("/%s/file", check.name), size: 2_000_000, requiredRights: check.needs,
			header: []string{"Vary", "X-Visitor"}, reads: readsHeader("X-Visitor")})
	}
	return s
}

// holdHandlers sends requests that the origin holds until release is called. They come from eight visitors,
// because one cannot use up its origin's share.
func (s *comboScenario) holdHandlers(count int) (release func()) {
	n := s.site.round.nodes[0].node
	awaitMetric(s.site.round.t, n, 0, "edge_handlers")
	var all sync.WaitGroup
	released := make(chan struct{})
	for i := range count {
		visitor := comboProbe{visitorIndex: i % 8}
		v := s.newProbe(visitor.withProtocol("h1").withMethod(http.MethodPost, "a"))
		v.beforeOriginResponse = func() { <-released }
		all.Go(func() { v.run() })
	}
	s.await("handlers remain free", func() bool { return metricSum(s.site.round.t, n, "edge_handlers") == float64(count) })
	return func() {
		close(released)
		all.Wait()
	}
}

func (s *comboScenario) probeSpares(protocol string) {
	member := memberA.withProtocol(protocol)
	s.send(member, member.with("Range", "bytes=100-"), member.withMethod(http.MethodHead, ""), guestC.withProtocol(protocol))
	s.wantNoHandler(memberB.withProtocol(protocol)) // its variant is not stored
	if s.resource.requiredRights.include(passwordRight) {
		s.wantNoHandler(guestC.withProtocol(protocol).with("Authorization", basicCredentials("member", "a guess")))
	}
}

// wantNoHandler sends a probe that must get 503 without reaching the origin.
func (s *comboScenario) wantNoHandler(p comboProbe) {
	v := s.newProbe(p.expectRefusal().with(outageHeader, "500"))
	if got := v.run(); got.StatusCode != http.StatusServiceUnavailable {
		s.site.round.t.Errorf("%s: got %d, want 503", v.describe(), got.StatusCode)
	}
}
